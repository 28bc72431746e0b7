# Copy to .github/workflows/shop.yml. The runner needs swarmctl, Docker, Rust, Node.js, and the
# packages of `scripts/install-deps.sh shop`.
name: shop
on:
  push: {branches: [main]}
permissions: {contents: read}
concurrency: shop
jobs:
  deliver:
    runs-on: self-hosted
    environment: production
    steps:
      - uses: actions/checkout@v4
      - run: sample-services/shop/delivery/deliver.sh
        env:
          SHOP_URL: ${{ vars.SHOP_URL }}
          DEPLOY_HOST: ${{ vars.DEPLOY_HOST }}
          DEPLOY_TLS_CA: ${{ vars.DEPLOY_TLS_CA }}
          DEPLOY_TOKEN: ${{ secrets.DEPLOY_TOKEN }}
          SHOP_ROBOT_SECRET: ${{ secrets.SHOP_ROBOT_SECRET }}
