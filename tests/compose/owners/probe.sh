# As the guides of apps whose entrypoint changes to another user prepare them.
mkdir "$project"/{empty,filled,open}
echo setting | tee "$project/filled/app.yaml" >"$project/open.log"
chown -R 991:992 "$project"/{empty,filled}
chmod 777 "$project/open"
chmod 666 "$project/open.log"
up
inside app 'stat -c "%n %u:%g %a" /empty /filled /filled/app.yaml /open /open.log'
