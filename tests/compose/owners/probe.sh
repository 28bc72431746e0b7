# As the guides of apps whose entrypoint changes to another user prepare them.
export OUTSIDE=$project.outside
mkdir "$project"/{empty,filled,late,open,own,shared} "$OUTSIDE"
echo setting | tee "$project"/{filled,open}/app.yaml >"$project/open.log"
chown -R 1000:1000 "$project"
chown -R 991:992 "$project"/{empty,filled} "$OUTSIDE"
chown 0:993 "$project/shared"
chmod 775 "$project" "$project/shared"
chmod 777 "$project/open"
chmod 666 "$project/open.log"
show() { inside app 'stat -c "%n %u:%g %a" /empty /filled /filled/app.yaml /late /open /open/app.yaml /open.log /own /shared /outside'; }
up
show
chown -R 994:994 "$project"/{filled,late}
chown 0:0 "$project/open.log"
chmod 644 "$project/open.log"
up
show
