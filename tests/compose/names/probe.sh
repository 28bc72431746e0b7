up
for name in web front wazuh.manager fixed alias 192.168.203.254; do
  inside client "printf '$name: '; timeout 5 wget -qO- http://$name:7000/"
done
inside wazuh.manager 'timeout 5 wget -qO- http://wazuh.manager:7000/'
inside client 'nslookup -type=a outside.test | grep -F 192.0.2.7'
