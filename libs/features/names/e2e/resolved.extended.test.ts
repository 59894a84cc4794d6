import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { REPOSITORY } from '@xylem/harness';
import { SCENARIOS, UNINSTALL } from './scenarios.ts';
import { describeNames } from './suite.ts';

const USE_STUB = 'ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf';
const [, documentedUnit] = /```ini\n(.*?)```/s.exec(readFileSync(join(REPOSITORY, 'docs/use/names.md'), 'utf8')) ?? [];

describeNames(
  'names with systemd-resolved',
  `systemctl start systemd-resolved; ${USE_STUB}; resolvectl dns prod 10.77.1.2`,
  [
    {
      name: 'resolves unlisted hosts without changing the hosts file, and applies the policy',
      script: `
      cmp /etc/hosts /srv/hosts-before
      get alice 10-2-3-4.$PROD; get alice -o /dev/null -w '%{http_code}\\n' secret.$PROD:81
      alice xylem doctor | grep -c '^ok    names'`,
      expected: 'prod:80 403 3',
    },
    ...SCENARIOS,
    {
      name: 'a VPN that claims every domain, claims the suffix or replaces resolv.conf gets no node name',
      script: `
      resolvectl dns staging 10.77.2.2; resolvectl domain staging '~.'; resolvectl flush-caches
      get alice web.$PROD; address example.test; address xylem.internal
      resolvectl domain staging '~xylem.internal'
      for host in $(seq 20); do address host-$host.$PROD | cut -d. -f1,2; done | uniq
      rm /etc/resolv.conf; echo 'nameserver 10.77.2.2' > /etc/resolv.conf
      eventually grep web.$PROD /etc/hosts; get alice web.$PROD
      resolvectl revert staging; ${USE_STUB}; systemctl restart systemd-resolved
      eventually cmp /etc/hosts /srv/hosts-before; get alice web.$PROD`,
      expected: 'prod:80 10.77.2.1 10.77.2.1 127.88 prod:80 prod:80',
    },
    {
      name: 'the documented unit gives a service account its own access under the same names',
      script: `
      useradd -m app; admin staging service-accounts add app >&2
      admin staging api-keys add app --ttl 1d | install -D -o app -m 600 /dev/stdin /etc/app/xylem.key
      sudo -u app xylem login --root 10.77.2.2:7200 --pin $(pin staging) --api-key-file /etc/app/xylem.key >&2
      echo '${documentedUnit}' > /etc/systemd/system/app-xylem.service
      systemctl enable --now app-xylem; eventually runuser -u app -- curl -f web.$PROD
      get app web.$PROD; get alice web.$PROD; get app -f 10-1-0-5.$PROD; get app -f web.$STAGING
      systemctl disable --now app-xylem; rm /etc/systemd/system/app-xylem.service`,
      expected: 'staging:80 prod:80 nothing nothing',
    },
    {
      name: 'a server does not advertise the address of the link',
      script: `unshare --net sh -ec '
        ip link add xylem0 type bridge; ip address add 169.254.88.1 dev xylem0; ip link set xylem0 up
        test-node -p "require(process.argv[1]).reachableHost(process.argv[2])" /opt/xylem/libs/core/service/src/addresses.ts 0.0.0.0:1'`,
      expected: '127.0.0.1',
    },
    UNINSTALL,
  ],
);
