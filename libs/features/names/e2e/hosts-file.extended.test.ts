import { SCENARIOS, UNINSTALL, WITHOUT_RESOLVED } from './scenarios.ts';
import { describeNames } from './suite.ts';

describeNames('names with only a hosts file', WITHOUT_RESOLVED, [
  ...SCENARIOS,
  {
    name: 'lists an added host, and restores the entries after a VPN has replaced the file',
    script: `
      alice xylem names add 10-2-3-4.$PROD >&2; eventually grep 10-2-3-4 /etc/hosts; get alice 10-2-3-4.$PROD
      alice xylem names ls; alice xylem names rm 10-2-3-4.$PROD >&2; eventually sh -c '! grep 10-2-3-4 /etc/hosts'
      cp /srv/hosts-before /etc/hosts.vpn; mv /etc/hosts.vpn /etc/hosts
      eventually grep web.$PROD /etc/hosts; get alice web.$PROD`,
    expected: 'prod:80 10-2-3-4.berlin.xylem.internal prod:80',
  },
  {
    name: 'doctor reports a DNS server that answers unlisted names, or that precedes the hosts file',
    script: `
      alice xylem doctor
      sed -i.before 's/^hosts:.*/hosts: dns files/' /etc/nsswitch.conf
      alice xylem doctor || true
      mv /etc/nsswitch.conf.before /etc/nsswitch.conf`,
    expected:
      /^warn +names .* unlisted ones with 10\.77\.1\.1[^]*^fail +names .* resolves to 10\.77\.1\.1, .*nsswitch/m,
  },
  {
    name: 'a DNS server on 0.0.0.0:53 runs beside the helper',
    script: `
      service local-dns dnsmasq -k -R -h -x /run/local-dns.pid --address=/#/10.77.2.1
      ask() { test-node -e "dns.setServers(['$1']); dns.promises.resolve4('$2').then(([at]) => console.log(at))"; }
      eventually ask 127.0.0.1 example.test; xylem names install >&2; reachable
      ask 127.0.0.1 example.test; ask 127.89.0.53 web.$PROD | cut -d. -f1,2; systemctl stop local-dns`,
    expected: '10.77.2.1 127.88',
  },
  UNINSTALL,
  {
    name: "names serve works with a pod's capabilities and mounts, and removes its entries when it stops",
    script: `
      ip route delete 127.88.0.0/16 table local
      install -d -m 777 /run/xylem-names
      service sidecar -p 'CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_BIND_SERVICE CAP_CHOWN' -p TimeoutStopSec=30 \\
        -p 'ReadOnlyPaths=/proc/sys /etc' -p ReadWritePaths=/etc/hosts -p InaccessiblePaths=/run/systemd/system xylem names serve
      alice xylem up >&2; eventually grep web.$PROD /etc/hosts; get alice web.$PROD; get bob web.$PROD
      xylem names serve || echo $?; bob xylem names uninstall || echo $?; xylem names uninstall || echo $?
      systemctl stop sidecar; cmp /etc/hosts /srv/hosts-before; xylem names uninstall; alice xylem down >&2`,
    expected: 'prod:80 nothing 69 77 1 removed the name helper',
  },
]);
