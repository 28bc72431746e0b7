#!/bin/sh
# Debian's glewlwyd as an OpenID Connect provider for tests, with its state in the current directory.
#
#   serve                  runs it on 127.0.0.1:$PORT
#   set-up [REDIRECT_URI]  adds the public client `swarmctl`, the client `other` with the secret `hunter2`,
#                          and the users ann (groups shop and staff) and bob (staff), with the password `password`
#   rotate [SECONDS]       replaces the signing key, and sets the lifetime of tokens
#   visit USER URL         opens a URL as that user, and prints where it redirects to
#   token USER CLIENT      prints an ID token
set -eu
api=http://127.0.0.1:$PORT/api

call() { curl --silent --show-error --fail-with-body --noproxy '*' --cookie cookies --cookie-jar cookies "$@"; }
send() { call --retry 7 --retry-connrefused --request "$1" --json "$3" "$api/$2"; }
log_in() { rm -f cookies && send POST auth/ "{\"username\": \"$1\", \"password\": \"password\"}"; }

plugin() { # lifetime of tokens
  openssl genrsa -out key.pem 2048 2>/dev/null
  openssl pkey -in key.pem -pubout -out public.pem
  jq -n --rawfile key key.pem --rawfile cert public.pem --arg iss "$api/oidc" --argjson seconds "$1" '{
    module: "oidc", name: "oidc", display_name: "Test", enabled: true, parameters: {
      $iss, $key, $cert, "jwt-type": "rsa", "jwt-key-size": "256", "jwks-show": true, "subject-type": "public",
      "access-token-duration": $seconds, "refresh-token-duration": 3600, "code-duration": 120,
      "auth-type-code-enabled": true, "auth-type-device-enabled": true, "auth-type-id-token-enabled": true,
      "auth-type-client-enabled": false, "auth-type-token-enabled": false, "auth-type-none-enabled": false,
      "auth-type-password-enabled": false, "auth-type-refresh-enabled": true, "pkce-allowed": true,
      "device-authorization-expiration": 600, "device-authorization-interval": 1,
      "email-claim": "mandatory", "allowed-scope": ["openid"],
      claims: [{name: "groups", "user-property": "groups", type: "string", mandatory: true, "on-demand": false, scope: []}]}}'
}

visit() {
  log_in "$1"
  for client in swarmctl other; do send PUT "auth/grant/$client" '{"scope": "openid"}'; done
  call --output /dev/null --write-out '%{redirect_url}' "$2&g_continue"
}

case $1 in
serve)
  mkdir -p no-modules
  [ -e db ] || sqlite3 -cmd 'PRAGMA synchronous = OFF' db <<'SQL'
.read /usr/share/dbconfig-common/data/glewlwyd/install/sqlite3
UPDATE g_user_module_instance SET gumi_parameters = json_set(gumi_parameters, '$."pbkdf2-iterations"', 1000,
  '$."data-format".groups', json('{"multiple": true, "read": true, "write": true}'));
SQL
  cat >glewlwyd.conf <<CONF
bind_address = "127.0.0.1"
port = $PORT
external_url = "http://127.0.0.1:$PORT"
api_prefix = "api"
login_url = "login.html"
log_mode = "console"
log_level = "${LOG_LEVEL:-ERROR}"
cookie_secure = 0
admin_scope = "g_admin"
profile_scope = "g_profile"
hash_algorithm = "SHA512"
user_module_path = "/usr/lib/glewlwyd/user"
client_module_path = "/usr/lib/glewlwyd/client"
plugin_module_path = "/usr/lib/glewlwyd/plugin"
user_auth_scheme_module_path = "no-modules"
user_middleware_module_path = "no-modules"
database = { type = "sqlite3"; path = "db"; }
CONF
  exec glewlwyd --config-file=glewlwyd.conf
  ;;
set-up)
  log_in admin
  for user in '{username: "ann", groups: ["shop", "staff"]}' '{username: "bob", groups: ["staff"]}'; do
    send POST user/ "$(jq -n "$user"' | . + {email: (.username + "@example.com"), password: "password", scope: ["openid"]}')"
  done
  for client in '{client_id: "swarmctl"}' \
    '{client_id: "other", confidential: true, client_secret: "hunter2", token_endpoint_auth_method: ["client_secret_basic"]}'; do
    send POST client/ "$(jq -n --arg page "${2:-https://127.0.0.1/}" "$client"' + {scope: [],
      authorization_type: ["code", "id_token", "device_authorization"], redirect_uri: ([$page, "https://127.0.0.1/"] | unique)}')"
  done
  send POST mod/plugin/ "$(plugin 3600)"
  ;;
rotate)
  log_in admin
  send PUT mod/plugin/oidc "$(plugin "${2:-3600}")"
  send PUT mod/plugin/oidc/reset '{}'
  ;;
visit) visit "$2" "$3" ;;
token)
  visit "$2" "$api/oidc/auth?response_type=id_token&scope=openid&nonce=$$&client_id=$3&redirect_uri=https://127.0.0.1/" |
    sed -E 's/.*id_token=([^&]*).*/\1/'
  ;;
esac
