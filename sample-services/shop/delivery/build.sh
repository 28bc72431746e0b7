#!/usr/bin/env bash
# Compiles the shop and its page, and fills the build context that specs/shop.yml names.
#
#   SHOP_PROFILE   Cargo's profile: `release`, or `demo` for a quick build [default: release]
set -euo pipefail
cd "$(dirname "$0")/../../.."
profile=${SHOP_PROFILE:-release}
context=target/shop/image

scripts/web.sh shop
cargo build --locked --profile "$profile" -p shop
install -D -m 755 -t "$context" "target/$(rustc --print host-tuple)/$profile/shop"
install -m 644 -t "$context" sample-services/shop/delivery/Dockerfile /etc/ssl/certs/ca-certificates.crt
