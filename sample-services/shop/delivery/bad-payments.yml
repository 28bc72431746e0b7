# A bad release that no canary sees: every request succeeds, but no payment is taken.
services:
  payments:
    environment: {SHOP_BROKER: "127.0.0.1:1"}
