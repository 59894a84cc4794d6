/** The scripts and programs that run on the machine of laptop.ts. */

export const FUNCTIONS = `
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
PROD=berlin.xylem.internal STAGING=berlin.xylem-staging.internal
alice() { runuser -u alice -- "$@"; }
bob() { runuser -u bob -- "$@"; }
service() { systemd-run --quiet --collect -p TimeoutStopSec=1 -E HOME=/root --unit "$@"; }
eventually() { local end=$((SECONDS + 60)); until "$@" >/dev/null 2>&1; do test $SECONDS -lt $end || { "$@"; return; }; sleep 0.2; done; }
# Prints the response that an account gets, or "nothing".
get() { runuser -u "$1" -- curl -s --connect-timeout 4 -m 30 "\${@:2}" || echo nothing; }
reachable() { eventually alice curl -sf -m 5 "\${1:-web.$PROD}"; }
address() { getent ahostsv4 "$1" | awk '{ print $1; exit }'; }
client() { pgrep -u alice -f ' up .*--foreground'; }
listeners() { ss -Hltnp src 169.254.88.0/24 | grep "pid=$(client)," | awk '{ print $4 }'; }
helper() { systemctl kill --kill-whom=main -s "$1" xylem.names.service; }
browse() {
  alice chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --disable-background-networking \\
    --user-data-dir="$(alice mktemp -d)" --virtual-time-budget=10000 --dump-dom "$@" 2>/dev/null
}
admin() { ip netns exec "$1" xylem "\${@:2}" --admin-dir "/srv/$1/server/admin"; }
pin() { grep -o 'sha256:[0-9a-f]*' "/srv/$1/log" | head -1; }
`;

export const SET_UP = `
chmod 755 /
hostname laptop
printf '127.0.0.1 localhost laptop\\n# Kept as it is\\n' | tee /srv/hosts-before > /etc/hosts
systemctl start dbus systemd-user-sessions
useradd -m alice; useradd -m bob
echo 'alice ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/alice
alice ssh-keygen -q -t ed25519 -N '' -f ~alice/.ssh/id_ed25519
alice cp ~alice/.ssh/id_ed25519.pub ~alice/.ssh/authorized_keys
mkdir -p /run/sshd
deploy() {
  local name=$1 net=10.77.$2 inside="ip netns exec $1" postgres=$(echo /usr/lib/postgresql/*/bin)
  ip netns add $name
  ip link add $name type veth peer name eth0 netns $name
  ip address add $net.1/24 dev $name; ip link set $name up
  for at in $net.2/24 10.1.0.5/32 10.2.3.4/32; do $inside ip address add $at dev eth0; done
  $inside ip link set eth0 up; $inside ip link set lo up
  install -d -o postgres /srv/$name/db
  runuser -u postgres -- $postgres/initdb -N -A trust -U alice /srv/$name/db
  service $name-db $inside runuser -u postgres -- $postgres/postgres -D /srv/$name/db -k '' \\
    -c cluster_name=$name -c dynamic_shared_memory_type=mmap
  service $name-ssh $inside /usr/sbin/sshd -D -o SetEnv=PLACE=$name
  service $name-web $inside test-node /out/servers.cjs $name 80 8080
  service $name-server -p Restart=always -p StandardError=append:/srv/$name/log \\
    $inside xylem server --dir /srv/$name/server --address $net.2 --site berlin --user root
  eventually grep sha256: /srv/$name/log
  echo 'a long password' | admin $name users add alice --password-file -
  admin $name policy set /out/policy.yaml
  admin $name tokens add --site berlin | $inside xylem join --dir /srv/$name/agent --no-start --node web=127.0.0.1:80 \\
    --node db=127.0.0.1:5432 --node shell=127.0.0.1:22 --node echo=127.0.0.1:7/udp --node secret=127.0.0.1:81 \\
    --subnet 10.1.0.0/24 --subnet 10.2.0.0/16
  service $name-agent $inside xylem leaf-agent --config /srv/$name/agent/leaf-agent.yaml
  echo 'a long password' | alice xylem login --profile $3 --root $net.2:7200 --pin $(pin $name) --user alice --password-file -
  eventually alice sh -c "xylem ls --profile $3 | grep web.berlin"
}
deploy prod 1 default
deploy staging 2 staging
# Servers of the laptop itself, which no name may reach.
service local test-node /out/servers.cjs LOCAL 80 5432
# Like some real ones, the network's and the VPN's DNS servers answer for every name.
service dns ip netns exec prod dnsmasq -k -R -h -x /run/dns.pid --address=/#/10.77.1.1
service vpn-dns ip netns exec staging dnsmasq -k -R -h -x /run/vpn-dns.pid --address=/#/10.77.2.1
`;

const SERVERS = `
const [place, ...ports] = process.argv.slice(2);
const log = (line) => require('fs').appendFileSync('/tmp/requests-' + place, line + '\\n');
for (const port of ports)
  require('http').createServer((request, response) => {
    log(request.url);
    const target = new URL(request.url, 'http://any').searchParams.getAll('target');
    const page = async (targets) => {
      for (const url of targets) {
        await fetch(url + '-post', { method: 'POST', mode: 'no-cors', body: 'x' }).catch(() => {});
        await fetch(url + '-get', { mode: 'no-cors' }).catch(() => {});
      }
      document.body.textContent = 'SENT'.toLowerCase();
    };
    response.setHeader('Content-Type', 'text/html');
    response.end(target.length > 0 ? '<body><script>(' + page + ')(' + JSON.stringify(target) + ')</script>' : place + ':' + port + '\\n');
  }).on('error', () => {}).listen(Number(port), '0.0.0.0');
const udp = require('dgram').createSocket('udp4').on('error', () => {}).bind(7);
udp.on('message', (message, from) => udp.send(place + ':' + message, from.port, from.address));
`;

const UDP_CLIENT = `
const udp = require('dgram').createSocket('udp4');
const done = (text) => { console.log(String(text)); process.exit(); };
udp.on('message', done).on('error', () => done('nothing'));
udp.connect(7, process.argv[2], () => udp.send('ping', (error) => error && done('nothing')));
setTimeout(done, 10000, 'nothing');
`;

const JAVA_CLIENT = `
public class Query {
  public static void main(String[] hosts) throws Exception {
    for (String host : hosts) {
      var connection = java.sql.DriverManager.getConnection("jdbc:postgresql://" + host + "/postgres");
      var rows = connection.createStatement().executeQuery("show cluster_name");
      rows.next();
      System.out.println(rows.getString(1));
    }
  }
}
`;

/** A client of the helper that names another account's listener as its own. */
const CLAIM_PORT = `
import { connectToHelper } from '/opt/xylem/libs/features/names/src/protocol/control-connection.ts';
const { socket, messages } = await connectToHelper('/run/xylem-names');
const fallback = Number(process.argv[2].split(':')[1]);
for (const message of [{ type: 'listeners', fallback, ports: [] }, { type: 'publish', listings: [] }])
  socket.write(JSON.stringify(message) + '\\n');
await messages.next();
console.log(await fetch('http://web.berlin.xylem.internal').then((response) => response.text(), () => 'nothing'));
process.exit();
`;

const POLICY = `
admins: [root]
rules:
  - { name: nodes, allow: [everyone], sites: [berlin], nodes: [web, db, shell, echo] }
  - { name: sealed, seal: [everyone], sites: [berlin], nodes: ['*'] }
  - { name: lan, allow: [alice], sites: [berlin], networks: [10.1.0.0/24, 10.2.0.0/16] }
`;

export const FILES = {
  'servers.cjs': SERVERS,
  'udp.cjs': UDP_CLIENT,
  'claim-port.mjs': CLAIM_PORT,
  'Query.java': JAVA_CLIENT,
  'policy.yaml': POLICY,
} as const;
