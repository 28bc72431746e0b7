services:
  shop:
    extends: {file: ../common.yml, service: base}
