#!/bin/sh
# Starts glewlwyd as the shop's OpenID Connect provider, with its state in the current directory.
#
# Users, clients and the signing key come from secrets at each start. So the task needs no volume,
# and tokens stay valid when it moves to another host.
set -eu
secrets=${SHOP_SECRETS:-/run/secrets}
port=${PORT:-4593}
loopback=${LOOPBACK_ONLY:-127.0.0.1}
api=http://$loopback:$port/api

configure() { # address to listen on
  cat >glewlwyd.conf <<EOT
bind_address = "$1"
port = $port
external_url = "$PROVIDER_URL"
api_prefix = "api"
login_url = "login.html"
log_mode = "console"
log_level = "WARNING"
cookie_secure = $(case $PROVIDER_URL in https:*) echo 1 ;; *) echo 0 ;; esac)
cookie_same_site = "lax"
session_key = "shop_provider"
session_expiration = 300
admin_scope = "g_admin"
profile_scope = "g_profile"
hash_algorithm = "SHA512"
user_module_path = "/usr/lib/glewlwyd/user"
client_module_path = "/usr/lib/glewlwyd/client"
plugin_module_path = "/usr/lib/glewlwyd/plugin"
user_auth_scheme_module_path = "$PWD/no-modules"
user_middleware_module_path = "$PWD/no-modules"
database = { type = "sqlite3"; path = "$PWD/glewlwyd.db"; }
static_files_path = "$PWD/pages/"
static_files_mime_types = (
  { extension = ".html"; mime_type = "text/html"; },
  { extension = ".css"; mime_type = "text/css"; },
  { extension = ".js"; mime_type = "text/javascript"; },
  { extension = ".json"; mime_type = "application/json"; },
  { extension = ".png"; mime_type = "image/png"; },
  { extension = ".ico"; mime_type = "image/x-icon"; },
  { extension = ".woff2"; mime_type = "font/woff2"; }
)
EOT
}

post() { # path; the body on standard input, to keep secrets off command lines
  curl --silent --show-error --fail-with-body --noproxy '*' --retry 6 --retry-connrefused \
    --cookie cookies --cookie-jar cookies --header 'Content-Type: application/json' --data-binary @- "$api/$1/"
}

add_user() { # name, role...
  jq -n --rawfile password "$secrets/password_$1" --args '$ARGS.positional | {
    username: .[0], name: .[0], password: ($password | rtrimstr("\n")), scope: (["openid"] + .[1:])}' "$@" | post user
}

add_client() { # id, grant, role...
  jq -n --rawfile secret "$secrets/client_$1" --arg shop "$SHOP_URL" --args '$ARGS.positional | {
    client_id: .[0], name: "Shop", confidential: true, client_secret: ($secret | rtrimstr("\n")),
    authorization_type: [.[1]], scope: .[2:], redirect_uri: [$shop + "/auth/callback"],
    token_endpoint_auth_method: ["client_secret_basic"]}' "$@" | post client
}

rm -rf glewlwyd.db pages
mkdir -p no-modules
cp -RL /usr/share/glewlwyd/webapp pages
# Debian links this file to a directory.
rm -rf pages/config.json
cp /usr/share/glewlwyd/templates/config.json pages/
sqlite3 -cmd 'PRAGMA synchronous = OFF' glewlwyd.db </usr/share/dbconfig-common/data/glewlwyd/install/sqlite3

# The schema comes with a well-known administrator, so only loopback is open until it is removed.
configure "$loopback"
glewlwyd --config-file=glewlwyd.conf &
server=$!
trap 'kill $server' EXIT
echo '{"username": "admin", "password": "password"}' | post auth

for role in customer clerk; do
  jq -n --arg role $role '{name: $role, display_name: $role, password_required: true, scheme: {}}' | post scope
done
add_user ann customer
add_user bob customer
add_user cleo customer clerk
add_client gateway code
add_client robot client_credentials customer

openssl pkey -in "$secrets/provider_key" -pubout -out public.pem
jq -n --rawfile key "$secrets/provider_key" --rawfile cert public.pem \
  --arg api https://shop.example/api --arg issuer "$PROVIDER_URL/api/oidc" '{
  module: "oidc", name: "oidc", display_name: "Shop", parameters: {
    iss: $issuer, "jwt-type": "rsa", "jwt-key-size": "256", key: $key, cert: $cert, "jwks-show": true,
    "access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 120,
    "auth-type-code-enabled": true, "auth-type-client-enabled": true, "allow-non-oidc": true,
    "auth-type-token-enabled": false, "auth-type-id-token-enabled": false, "auth-type-none-enabled": false,
    "auth-type-password-enabled": false, "auth-type-refresh-enabled": false,
    "pkce-allowed": true, "pkce-required": true, "subject-type": "public",
    "resource-allowed": true, "resource-scope": {customer: [$api], clerk: [$api]},
    "allowed-scope": ["openid", "customer", "clerk"]}}' | post mod/plugin

trap - EXIT
kill $server
wait $server || true

sqlite3 glewlwyd.db <<'EOT'
PRAGMA foreign_keys = ON;
DELETE FROM g_user WHERE gu_username = 'admin';
DELETE FROM g_user_session;
-- Orders belong to a subject, which would otherwise be drawn anew at each start.
INSERT INTO gpo_subject_identifier (gposi_plugin_name, gposi_username, gposi_sub)
  SELECT 'oidc', gu_username, gu_username FROM g_user;
-- The shop is the provider's own client, so nobody is asked for consent.
INSERT INTO g_client_user_scope (gs_id, gcus_username, gcus_client_id)
  SELECT gs_id, gu_username, 'gateway'
  FROM g_user JOIN g_user_scope_user USING (gu_id) JOIN g_user_scope USING (gus_id) JOIN g_scope ON gs_name = gus_name;
EOT

configure "${LOOPBACK_ONLY:-0.0.0.0}"
touch configured
exec glewlwyd --config-file=glewlwyd.conf
