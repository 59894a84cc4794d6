/** What must hold with every resolver. Each scenario leaves the helper and alice's client running. */

export interface Scenario {
  readonly name: string;
  /** Whether it also runs on every commit. */
  readonly isMain?: true;
  readonly script: string;
  /** The script's output. A string lists its lines, separated by spaces. */
  readonly expected: string | RegExp;
}

export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'psql, curl, ssh, Java and Chromium reach both deployments at once, and no local server',
    isMain: true,
    script: `
      for site in $PROD $STAGING; do
        {
          alice psql -h db.$site -Atc 'show cluster_name' postgres
          get alice web.$site
          alice ssh -n -o StrictHostKeyChecking=accept-new shell.$site 'echo $PLACE'
          alice java -cp /usr/share/java/postgresql.jar /out/Query.java db.$site
          browse http://web.$site/ | grep -o '[a-zA-Z]*:80'
        } > $site.out &
      done
      wait; cat $PROD.out $STAGING.out; get alice localhost:5432`,
    expected: 'prod prod:80 prod prod prod:80 staging staging:80 staging staging staging:80 LOCAL:5432',
  },
  {
    name: 'reaches any port of a host in a subnet, UDP, and a server that speaks first',
    script: `
      get alice 10-1-0-5.$PROD:8080; get alice 10-1-0-5.$STAGING:8080; get alice 10-1-0-5.$PROD
      for site in $PROD $STAGING; do alice test-node /out/udp.cjs echo.$site; done
      alice bash -c "head -c 7 < /dev/tcp/shell.$PROD/22"`,
    expected: 'prod:8080 staging:8080 prod:80 prod:ping staging:ping SSH-2.0',
  },
  {
    name: 'concurrent connections to more ports than the client has listeners each reach their own port',
    script: `
      service many ip netns exec prod test-node /out/servers.cjs prod $(seq 3001 3300)
      eventually curl -f 10.77.1.2:3300
      for round in cold warm; do
        alice curl -sZ --parallel-max 20 -o "$round-#1" "10-1-0-5.$PROD:[3001-3300]"
        grep . $round-* | grep -cE -- '-([0-9]+):prod:\\1$'
      done
      systemctl stop many; alice xylem down >&2; alice xylem up >&2; reachable`,
    expected: '300 300',
  },
  {
    name: 'an open transaction survives a killed root proxy, a killed helper and a firewall reload',
    script: `
      {
        echo 'begin; create table t as select 41 as n; \\! touch /tmp/begun'
        eventually test -e /tmp/begun
        systemctl kill -s KILL prod-server; helper KILL; nft flush ruleset
        echo 'update t set n = n + 1; commit; select n from t;'
      } | alice psql -qAt -v ON_ERROR_STOP=1 -h db.$PROD postgres
      reachable`,
    expected: '42',
  },
  {
    name: 'another account and root are refused by name, at the listeners, and after claiming a listener',
    isMain: true,
    script: `
      get bob web.$PROD; get root web.$PROD; get bob db.$PROD:5432; bob test-node /out/udp.cjs echo.$PROD
      for at in $(listeners); do get bob -H "Host: web.$PROD" $at; bob test-node /out/claim-port.mjs $at; done | uniq
      get alice web.$PROD`,
    expected: 'nothing nothing nothing nothing nothing prod:80',
  },
  {
    name: 'without the firewall rules, nothing is reached and no source address can be forged',
    script: `
      web=$(address web.$PROD) echo=$(address echo.$PROD)
      helper STOP; nft flush ruleset
      get alice $web; get bob $web:5432; alice test-node /out/udp.cjs $echo
      for at in $(listeners); do get bob -H "Host: web.$PROD" $at; get bob --interface $web -H "Host: web.$PROD" $at; done | uniq
      ip link delete xylem0; get alice $web
      helper CONT; eventually alice sh -c "curl -sm 5 web.$PROD | grep prod"`,
    expected: 'nothing nothing nothing nothing nothing',
  },
  {
    name: 'a ruleset that was saved with the table in it still loads',
    script: '{ echo flush ruleset; nft list ruleset; } > saved.nft; nft -f saved.nft; get alice web.$PROD',
    expected: 'prod:80',
  },
  {
    name: 'an account that binds the ports of a killed client gets nothing, even before the helper notices',
    script: `
      web=$(address web.$PROD) ports=$(listeners | cut -d: -f2) pid=$(client)
      helper STOP; kill -KILL $pid; eventually test ! -e /proc/$pid
      service squatter --uid bob test-node /out/servers.cjs BOB $ports
      for port in $ports; do eventually curl -sf localhost:$port; done
      get alice $web; get alice $web:1234
      helper CONT; get alice web.$PROD
      systemctl stop squatter; alice xylem up >&2; reachable`,
    expected: 'nothing nothing nothing',
  },
  {
    name: 'names reach nothing while the client or the helper is stopped, and keep their addresses',
    script: `
      web=$(address web.$PROD)
      alice xylem down >&2; get alice web.$PROD; get alice db.$STAGING:5432
      alice xylem up >&2; reachable
      systemctl stop xylem.names; get alice $web; get alice web.$PROD; address example.test; address xylem.internal
      alice xylem doctor | grep -c 'fail  names: the name helper is not running'
      systemctl start xylem.names; reachable; test $web = $(address web.$PROD)`,
    expected: 'nothing nothing nothing nothing 10.77.1.1 10.77.1.1 1',
  },
  {
    name: 'after the kernel has lost its state, early boot blocks old addresses without the helper',
    script: `
      web=$(address web.$PROD)
      systemctl stop xylem.names xylem.names-guard
      nft flush ruleset; ip link delete xylem0; ip route delete 127.88.0.0/16 table local; rm -r /run/xylem-names
      get alice $web
      systemctl start sysinit.target; get alice $web
      systemctl start xylem.names; eventually alice sh -c "curl -sm 5 web.$PROD | grep prod"`,
    expected: 'LOCAL:80 nothing',
  },
  {
    name: 'a web page reaches a node neither by name, by address nor by DNS rebinding, unless a node served it',
    script: `
      web=$(address web.$PROD)
      browse "http://localhost/?target=http://web.$PROD/foreign&target=http://$web/foreign" | grep -o sent
      browse --host-resolver-rules="MAP rebound.test $web" http://rebound.test/foreign | grep -o blocked
      browse "http://10-1-0-5.$PROD/?target=http://web.$PROD/own&target=http://web.$STAGING/foreign" | grep -o sent
      grep -hE '^/(foreign|own)' requests-prod requests-staging`,
    expected: 'sent blocked sent /own-post /own-get',
  },
  {
    name: 'a browser shows why a connection was refused',
    script: 'browse http://web.$PROD:8081/',
    expected: /xylem: web\.berlin:8081 /,
  },
  {
    name: "the machine's own DNS and the trust domain keep resolving",
    script:
      'for name in example.test other.internal xylem.internal enrol.xylem.internal; do address $name; done | uniq -c',
    expected: '4 10.77.1.1',
  },
];

export const UNINSTALL: Scenario = {
  name: "sudo xylem uninstall restores the machine and the user's account",
  script: `
    web=$(address web.$PROD)
    alice sh -c 'echo "Host *" > ~/.ssh/config; xylem ssh-config --install; xylem up --autostart' >&2
    alice sudo xylem uninstall --yes >&2
    cmp /etc/hosts /srv/hosts-before
    eventually sh -c '! pgrep -u alice -f foreground'
    { nft list tables; ip link; find /etc/systemd /run /var/lib ~alice/.config/autostart -maxdepth 3 ! -path '/run/systemd/*'; } | grep xylem || true
    cat ~alice/.ssh/config; get alice $web; address example.test
    alice sudo xylem uninstall | grep -o '^nothing to remove'`,
  expected: 'Host * nothing 10.77.1.1 nothing to remove',
};

export const WITHOUT_RESOLVED = `
systemctl mask --now systemd-resolved
rm -f /etc/resolv.conf; echo 'nameserver 10.77.1.2' > /etc/resolv.conf`;
