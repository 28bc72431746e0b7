# A set-up container prepares two directories, and the user one with a group and one inside of another mount.
mkdir -p "$project"/{fixed,empty,group,data/app}
echo setting | tee "$project"/{fixed,group}/app.yaml >"$project/data/README"
chown -R 1000:1000 "$project"
chgrp -R 999 "$project/group"
chmod -R u=rwX,g=rwX,o= "$project/group"
chown 999:999 "$project/data/app"
for release in 1 2; do
  RELEASE=$release up
  inside app 'stat -c "%n %u:%g %a" /fixed /fixed/app.yaml /empty /group /group/app.yaml /inner; echo $RELEASE >>/inner/releases'
  inside backup 'cat /backup/README /backup/app/releases'
done
