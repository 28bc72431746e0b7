up
until_true inside repeated '[ $(wc -l </starts/repeated) = 2 ] && [ -e /starts/init ]'
inside repeated 'cd /starts; grep -c . *'
