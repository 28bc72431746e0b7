# Include in .gitlab-ci.yml. The runner needs swarmctl, Docker, Rust, Node.js, and the packages of
# `scripts/install-deps.sh shop`. Set SHOP_URL, DEPLOY_HOST, DEPLOY_TLS_CA, DEPLOY_TOKEN and
# SHOP_ROBOT_SECRET as protected variables.
deliver-shop:
  stage: deploy
  script: sample-services/shop/delivery/deliver.sh
  environment: production
  resource_group: shop
  rules: [{if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH}]
