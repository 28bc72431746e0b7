up
until_true inside app 'test -s /began'
inside app 'cat /began; /run/secrets/hook'
# PostgreSQL runs an init script that is executable, and sources any other.
inside app 'for it in /inline /sourced; do [ -x $it ] || echo $it is sourced; done'
