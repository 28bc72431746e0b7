# A bad release for deliver.sh: orders starts and passes its probe, but fails every request.
services:
  orders:
    environment: {SHOP_DATABASE: "127.0.0.1:1"}
