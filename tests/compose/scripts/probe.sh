up
until_true inside app 'test -s /began'
inside app 'cat /began; /run/secrets/hook'
