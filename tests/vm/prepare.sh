# Runs once on each machine, before the package is installed.

# Real hosts have a default route. This one leads nowhere.
echo 'Gateway=10.0.2.2' >>/etc/systemd/network/10-eth0.network
networkctl reload

# The box has the name servers of the machine that built it. They are out of reach, which `doctor` calls a problem.
: >/etc/resolv.conf

# NetworkManager would rename the host after the box's /etc/hostname.
printf '[main]\nhostname-mode=none\n' >/etc/NetworkManager/conf.d/hostname.conf

# The ports of docs/guides/firewalls.md, for when firewalld is started.
cat >/etc/firewalld/zones/public.xml <<'XML'
<zone>
  <service name="ssh"/>
  <service name="http"/>
  <port protocol="tcp" port="8080-8081"/>
  <port protocol="tcp" port="2377"/>
  <port protocol="tcp" port="4789"/>
  <port protocol="udp" port="4789"/>
</zone>
XML

mkdir -p /srv/image/bin /srv/image/www/cgi-bin /srv/webhook/cgi-bin
cd /srv/image
cp /bin/busybox bin/
for program in sh httpd wget sleep; do ln -sf busybox "bin/$program"; done
echo ok >www/index.html
cat >www/cgi-bin/name <<'CGI'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
exec wget -q -O - http://web:8000/
CGI
cat >www/cgi-bin/client <<'CGI'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n%s\n' "$REMOTE_ADDR"
CGI
chmod +x www/cgi-bin/*
tar -c . | docker import - localhost/box:1

cat >/srv/webhook/cgi-bin/receive <<'CGI'
#!/bin/sh
printf '%s\n' "$(head -c "$CONTENT_LENGTH")" >>/srv/webhook/received
printf 'Content-Type: text/plain\r\n\r\n'
CGI
chmod +x /srv/webhook/cgi-bin/receive
cat >/etc/systemd/system/webhook.service <<'UNIT'
[Service]
ExecStart=/bin/busybox httpd -f -p 127.0.0.1:9000 -h /srv/webhook
[Install]
WantedBy=multi-user.target
UNIT
systemctl enable --now webhook
