/** Runs the packaged and the generated units, with all their restrictions, under a real systemd in a container. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { findSystemd257, runUnderSystemd } from '@xylem/e2e-kit/systemd';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { checkServerAccounts } from './server-accounts.ts';

/** Serves a Unix socket that only one group may use, like Docker's. It replies with its own path. */
const SOCKET_SERVER = `
const { chmodSync, chownSync } = require('node:fs');
const [path, group] = process.argv.slice(2);
require('node:net').createServer((socket) => socket.on('error', () => {}).end('reached ' + path + '\\n')).listen(path, () => {
  chownSync(path, 0, Number(group));
  chmodSync(path, 0o660);
});
`;

const PRELUDE = `
set -o pipefail
retry() { for _ in $(seq 100); do "$@" && return; sleep 0.5; done; return 1; }
pid() { systemctl show --value --property=MainPID "$@"; }
serve() { mkdir -p "$(dirname "$1")"; test-node /out/socket.cjs "$1" "$2" & retry test -S "$1"; }
groupadd --gid 4701 engine
groupadd --gid 4702 rootless
serve /run/engine.sock 4701
`;

const PACKAGED = `
cp /opt/xylem/deploy/systemd/*.{service,socket} /etc/systemd/system/
systemd-sysusers /opt/xylem/deploy/systemd/xylem.sysusers.conf
ln -sf /usr/local/bin/xylem /usr/bin/xylem
mkdir -p /etc/xylem /etc/systemd/system/xylem-{root-proxy,leaf-agent}.service.d
echo 'rules: [{ name: all, allow: [everyone], leaves: ["*"], nodes: ["*"] }]' > /etc/xylem/policy.yaml
cat > /etc/xylem/registry.yaml <<END
id: r1
root: 127.0.0.1:443
dataDir: /var/lib/xylem-registry
store: { kind: embedded, dataDir: /var/lib/xylem-registry }
policy: { file: /etc/xylem/policy.yaml }
END
systemctl daemon-reload
systemctl start xylem-registry
retry curl -fs http://127.0.0.1:9100/readyz
admin() { xylem "$@" --admin-dir /var/lib/xylem-registry/admin --registry 127.0.0.1:7100; }
enrol() {
  service=$1; shift
  install -d -o xylem-$service -g xylem-$service -m 700 /var/lib/xylem-$service
  setpriv --reuid xylem-$service --regid xylem-$service --clear-groups xylem join --dir /var/lib/xylem-$service --no-start "$@"
  mv /var/lib/xylem-$service/$service.yaml /etc/xylem/
}

admin tokens add --role proxy | enrol root-proxy --name p1
echo 'listen: 0.0.0.0:443' >> /etc/xylem/root-proxy.yaml
printf '%s\\n' [Service] {CapabilityBoundingSet,AmbientCapabilities}=CAP_NET_BIND_SERVICE PrivateUsers=no \\
  > /etc/systemd/system/xylem-root-proxy.service.d/override.conf
printf '%s\\n' [Service] SupplementaryGroups=engine > /etc/systemd/system/xylem-leaf-agent.service.d/override.conf
systemctl daemon-reload
systemctl start xylem-root-proxy
retry curl -fs http://127.0.0.1:9101/readyz
admin tokens add --leaf berlin | enrol leaf-agent --name a1 --node engine=unix:/run/engine.sock
systemctl start xylem-leaf-agent
(umask 077; echo 'a long password' > /run/password)
pin=$(admin users add alice --password-file /run/password | grep -o 'sha256:[0-9a-f]*')
xylem login --root 127.0.0.1:443 --pin "$pin" --user alice --password-file /run/password
retry curl -fs http://127.0.0.1:9102/readyz
xylem connect engine.berlin:80 < /dev/null
`;

const JOINED = `
serve /run/user/1000/rootless.sock 4702
serve /run/private.sock 0
xylem server --leaf berlin --user root --address 127.0.0.1 --yes 2>&1 | tee /run/instructions
pin=$(grep -o 'sha256:[0-9a-f]*' /run/instructions)
xylem login --root 127.0.0.1:7200 --pin "$pin" --user root --password-file /var/lib/xylem/server/first-password
# The first unit triggers the boot-time cleanup of /tmp, so this socket is created after it.
serve /tmp/temporary.sock 4701
join() { xylem tokens add --leaf berlin --name a1 | xylem join --name a1 --yes "$@"; }
join --node engine=unix:/run/engine.sock --node rootless=unix:/run/user/1000/rootless.sock \\
  --node temporary=unix:/tmp/temporary.sock --node private=unix:/run/private.sock
for node in engine rootless temporary; do xylem connect $node.berlin:80 < /dev/null; done

config=/var/lib/xylem/leaf-agent/leaf-agent.yaml
echo 'audit: { file: /var/lib/xylem/leaf-agent/audit }' >> $config
join
grep -q leaf-agent/audit $config
retry xylem connect engine.berlin:80 < /dev/null
join --node web=127.0.0.1:80
echo "groups without sockets: [$(systemctl show --value --property=SupplementaryGroups xylem-leaf-agent)]"
`;

const RECONFIGURED = `
config=/var/lib/xylem/server/registry.yaml
step() {
  label=$1; shift; before=$(pid xylem-server)
  xylem server "$@" || echo "result: $label: rejected"
  [ "$before" = "$(pid xylem-server)" ] && echo "result: $label: kept" || echo "result: $label: restarted"
}
xylem server --user root --address 127.0.0.1 --yes
step 'same flags' --address 127.0.0.1 --port 7200
step 'acme without a name' --acme me@example.org
grep -q acme $config && exit 1
step 'address' --address root.test
printf 'acme:\\n  contact: old@example.org\\n  directory: https://localhost:1/dir\\n' >> $config
touch -d 2020-01-01 $config
step 'edited file'
step 'acme' --acme me@example.org
grep -q localhost:1/dir $config
step 'same acme' --acme me@example.org
step 'private' --private 127.0.0.1
`;

/** Puts every service's data on a file system that can be made read-only. */
const OWN_DISK = `
for directory in /var/lib /var/tmp; do mount -t tmpfs -o mode=755,size=1g tmpfs $directory; done
remount() { for directory in /var/lib /var/tmp; do mount -o remount,$1 $directory; done; }
reach() { xylem connect engine.berlin:80 < /dev/null; }
says() { "\${@:2}" > /run/said 2>&1 || true; cat /run/said; grep -q "$1" /run/said; }
`;

const INSTALLED = `
(umask 077; echo 'a long password' > /run/password)
xylem server --user root --password-file /run/password --address 127.0.0.1 --yes 2>&1 | tee /run/instructions
xylem login --root 127.0.0.1:7200 --pin $(grep -om 1 'sha256:[0-9a-f]*' /run/instructions) --user root --password-file /run/password
xylem tokens add --site berlin | xylem join --node engine=unix:/run/engine.sock --yes
retry reach
units='xylem-server xylem-leaf-agent'
agent=/var/lib/xylem/leaf-agent
admin() { xylem "$@"; }
`;

/** Starts the units on a read-only disk, and repairs the disk while they run. */
const READ_ONLY = `
systemctl stop $units
remount ro
systemctl start $units
retry reach
before=$(pid $units)
retry says '^fail  store: .*store.db is read-only' admin doctor
says 'read-only.*repair' admin tokens add --site oslo
if [ -d /var/lib/xylem/server ]; then
  says '^warn  directory: .*leaf-agent is read-only' xylem doctor --dir $agent
  says 'cannot update xylem-server.service: .* is read-only.*systemctl start' xylem server
fi
logged=$(cat $agent/site.log | wc -l)

remount rw
retry admin tokens add --site oslo
retry xylem doctor
agent_writes() { reach && test $(cat $agent/site.log | wc -l) -gt $logged; }
retry agent_writes
test "$before" = "$(pid $units)"
`;

/** The file system is writable here, so the mount's flag is an administrator's decision. */
const BOUND_READ_ONLY = `
systemctl stop $units
remount bind,ro
systemctl start $units
retry reach
retry says '^fail  store: .*store.db is read-only' admin doctor
`;

const UPGRADED = `
cp /usr/local/bin/xylem /run/current
install /out/released /usr/local/bin/xylem
${INSTALLED}
install /run/current /usr/local/bin/xylem
systemctl restart $units
retry reach
systemctl stop $units
remount ro
if systemctl start xylem-server; then exit 1; fi
systemctl stop xylem-server
remount rw
xylem server
xylem join --update-service
retry reach
`;

async function run(t: TestContext, script: string, { tree = '/', released = '' } = {}): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-units-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  writeFileSync(join(directory, 'socket.cjs'), SOCKET_SERVER);
  if (released !== '') copyFileSync(released, join(directory, 'released'));
  const log = await runUnderSystemd(directory, `${PRELUDE}${script}\necho finished`, tree);
  assert.ok(log.includes('\nfinished\n'), log.slice(-4_000));
  return log;
}

test('the packaged units join a root proxy and an agent, and reach a socket', async (t) => {
  assert.match(await run(t, PACKAGED), /^reached \/run\/engine\.sock$/m);
});

test('xylem join gives its unit access to the sockets in --node', async (t) => {
  const log = await run(t, JOINED);
  const paths = ['/run/engine.sock', '/run/user/1000/rootless.sock', '/tmp/temporary.sock', '/run/engine.sock'];
  assert.deepEqual(log.match(/(?<=^reached ).*/gm), paths);
  assert.match(log, /^the agent cannot use \/run\/private\.sock: only its owner or root may connect/m);
  assert.match(log, /^groups without sockets: \[\]$/m);
});

test('xylem server restarts its unit exactly when the configuration changed', async (t) => {
  assert.deepEqual((await run(t, RECONFIGURED)).match(/(?<=^result: ).*/gm), [
    'same flags: kept',
    'acme without a name: rejected',
    'acme without a name: kept',
    'address: restarted',
    'edited file: restarted',
    'acme: restarted',
    'same acme: kept',
    'private: restarted',
  ]);
});

test('a server gets separate accounts under systemd 257', async (t) => checkServerAccounts(t, await findSystemd257()));

test('installed units start on a read-only disk, and write again after its repair', async (t) => {
  await run(t, OWN_DISK + INSTALLED + READ_ONLY + BOUND_READ_ONLY, { tree: await findSystemd257() });
});

test('the packaged units start on a read-only disk, and write again after its repair', async (t) => {
  const names = "units='xylem-registry xylem-root-proxy xylem-leaf-agent' agent=/var/lib/xylem-leaf-agent";
  await run(t, OWN_DISK + PACKAGED + names + READ_ONLY);
});

test('the units of 0.8 survive a read-only disk once they are rewritten', async (t) => {
  const [released] = await shippedReleaseCommand(findRelease('0.8'));
  await run(t, OWN_DISK + UPGRADED + READ_ONLY, { released });
});
