up
for name in web front wazuh.manager fixed alias 192.168.203.254; do
  echo "$name: $(inside client "wget -qO- -T 5 http://$name:7000/")"
done
inside wazuh.manager 'wget -qO- -T 5 http://wazuh.manager:7000/'
