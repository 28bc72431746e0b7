include:
  - blog/compose.yml
  - path: shop/compose.yml
    env_file: [all.env, shop/.env]
services:
  default:
    extends: {file: common.yml, service: base}
    profiles: ["", cpu]
    devices: ["/dev/zero:/dev/stick"]
