/** Restarts, upgrades and stops agents under systemd 257, while real SSH and PostgreSQL sessions run through them. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { findRelease, releaseCommand } from '@xylem/testkit/releases';
import { STAND_IN_VERSIONS, writeStandInReleases } from '@xylem/e2e-kit/stand-in-releases';
import { findSystemd257, runUnderSystemd } from '@xylem/e2e-kit/systemd';

const { good, crashing } = STAND_IN_VERSIONS;

/** The server runs in the background, because a package upgrade would restart its unit together with the agent's. */
const PRELUDE = String.raw`
set -o pipefail
retry() { { set +x; } 2>/dev/null; for _ in $(seq 240); do "$@" && { set -x; return; }; sleep 0.5; done; return 1; }
trap 'journalctl --no-pager -n 60 -u "xylem-*"' ERR
set -E
mount -t tmpfs tmpfs /tmp
mkdir -p /usr/share/xylem
cp -a /out/old /opt/old
chmod 755 /opt/old
cp -r /out/downloads /usr/share/xylem/
install -m 644 /out/leaf-agent /out/version-hook.mjs /
sed -i s/scram-sha-256/trust/ /etc/postgresql/*/main/pg_hba.conf
systemctl start systemd-journald ssh systemd-user-sessions postgresql
ssh-keygen -q -N '' -f ~/.ssh/id_ed25519
cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys
printf '%s\n' 'Host node' 'HostName 127.0.0.1' 'Port 2222' 'StrictHostKeyChecking no' > ~/.ssh/config
xylem server --site berlin --user root --address 127.0.0.1 > /run/instructions 2>&1 &
retry grep -q 'xylem login' /run/instructions
pin=$(grep -o 'sha256:[0-9a-f]*' /run/instructions | head -1)
echo 'a long password' | xylem users add carol --group team --password-file -
echo 'a long password' | xylem login --root 127.0.0.1:7200 --pin "$pin" --user carol --password-file -
unit=xylem-leaf-agent
join_flags='--name a1 --node db=127.0.0.1:22 --node db=127.0.0.1:5432 --allow-upgrades'
sql() { psql -qAt -v ON_ERROR_STOP=1 -h 127.0.0.1 -U postgres "$@"; }
await_agent() { retry curl -fs http://127.0.0.1:9102/readyz; }
forward() {
  await_agent
  xylem forward 2222:db.berlin:22 15432:db.berlin:5432 &
  retry ssh node true
}
is_inactive() { ! systemctl is-active --quiet "$1"; }

# Runs a command that restarts a supervisor of 0.3, during a session that ends only after the agent has been told to stop.
drains() {
  ssh node "touch /run/open; until systemctl is-active $unit | grep -q deactivating; do sleep 0.1; done; sleep 3; echo drained" &
  retry test -e /run/open
  "$@"
  wait $!
  retry ssh node true
}

# Writes a row every 50 ms in one transaction, and copies a file to a reader that is slow until the last event has ended.
start_sessions() {
  sql -c 'create table beats (event text, at timestamptz default clock_timestamp(), xid xid8 default pg_current_xact_id())'
  head -c 160M /dev/urandom > /tmp/file
  mkfifo /run/copy
  echo start > /run/event
  (set +x; until [ -e /run/done ]; do dd bs=16k count=1 iflag=fullblock status=none; sleep 0.1; done; cat) < /run/copy |
    sha256sum > /run/received &
  reader=$!
  scp -O /tmp/file node:/run/copy &
  copy=$!
  (
    set +x
    echo 'begin;'
    until [ -e /run/done ]; do
      echo "\\set event $(printf '\140cat /run/event\140')"
      echo "insert into beats values (:'event');"
      echo "\\! cp /run/event /run/seen"
      sleep 0.05
    done
    echo 'commit;'
  ) | sql -p 15432 &
  transaction=$!
  retry test -e /run/seen
}
during() {
  echo "$1" > /run/event.new; mv /run/event.new /run/event; shift
  before=$(pgrep -nf 'leaf-agent --config')
  "$@"
  rm /run/seen
  retry test -e /run/seen
  retry ssh node true
  test "$before" != "$(pgrep -nf 'leaf-agent --config')"
  kill -0 $copy $transaction
}
fails() { ! "$@"; }
upgrade_and_restart() {
  during upgrade xylem agents upgrade --all --to ${good} --soak 0 --reconnect-timeout 40s
  during rollback fails xylem agents upgrade --all --to ${crashing}
  during restart systemctl restart $unit
}
finish_sessions() {
  touch /run/done
  wait $copy; wait $reader; wait $transaction
  test "$(cat /run/received)" = "$(sha256sum < /tmp/file)"
  echo "transactions: $(sql -c 'select count(distinct xid) from beats')"
  sql -c "select 'longest pause: ' || event || ', ' || round(extract(epoch from max(pause)) * 1000) || ' ms'
    from (select event, at, at - lag(at) over (order by at) as pause from beats) as pauses group by event order by min(at)"
}

# Parks a connection for an agent that cannot start, and then stops the service. Then does the same with an invalid
# configuration in the file $1, after which systemd gives up by itself.
stop_while_parked() {
  mkdir -p /run/systemd/system/$unit.service.d
  printf '%s\n' [Service] 'ExecStartPre=/usr/bin/test ! -e /run/broken' > /run/systemd/system/$unit.service.d/broken.conf
  systemctl daemon-reload
  sessions() { test "$(sql -c "select count(*) from pg_stat_activity where application_name = 'idle'")" = "$1"; }
  sleep 600 | PGAPPNAME=idle sql -p 15432 &
  retry sessions 1
  touch /run/broken
  fails systemctl restart $unit
  sleep 12
  sessions 1
  echo "while it cannot start: $(systemctl show -P ActiveState $unit.service), socket $(systemctl show -P ActiveState $unit.socket)"
  systemctl stop $unit
  rm /run/broken
  retry sessions 0
  retry is_inactive $unit.socket
  sleep 3
  is_inactive $unit.service
  systemctl start $unit
  retry ssh node true

  sleep 600 | PGAPPNAME=idle sql -p 15432 &
  retry sessions 1
  cp $1 /run/valid
  echo 'unknown: true' >> $1
  systemctl restart $unit
  retry sessions 0
  retry is_inactive $unit.socket
  sleep 3
  systemctl is-failed $unit.service
  cp /run/valid $1
  systemctl start $unit
  retry ssh node true
}
`;

const PACKAGED = String.raw`
# Builds a package with the units and scripts of a source tree, whose executable runs that tree.
package() {
  files=/tmp/package-$2
  install -D -m 644 -t $files/usr/lib/systemd/system $1/deploy/systemd/xylem-*
  install -D -m 644 $1/deploy/systemd/xylem.sysusers.conf $files/usr/lib/sysusers.d/xylem.conf
  install -D $1/deploy/packages/after-install.sh $files/DEBIAN/postinst
  install -D $1/deploy/packages/before-remove.sh $files/DEBIAN/prerm
  sed "s/@VERSION@/$2/; s/@ARCHITECTURE@/all/" $1/deploy/packages/control > $files/DEBIAN/control
  printf '#!/bin/sh\nexec /usr/local/bin/test-node %s "$@"\n' $1/apps/cli/bin/xylem.js | install -D /dev/stdin $files/usr/bin/xylem
  dpkg-deb --build $files
}
package /opt/old 3; package /opt/xylem 4; package /opt/xylem 5
dpkg -i /tmp/package-3.deb
install -d -o $unit -g $unit -m 700 /var/lib/$unit
xylem tokens add --site berlin |
  setpriv --reuid $unit --regid $unit --clear-groups /usr/bin/xylem join --dir /var/lib/$unit --no-start $join_flags
install -D -m 644 -t /etc/xylem /var/lib/$unit/leaf-agent.yaml
systemctl start $unit
await_agent

# The supervisor of 0.3 runs a later agent.
xylem agents upgrade --all --to ${good} --soak 2s
forward
drains dpkg -i /tmp/package-4.deb
stat -c 'socket: %U %a' /run/$unit.handover

start_sessions
upgrade_and_restart
during package dpkg -i /tmp/package-5.deb
finish_sessions
stop_while_parked /etc/xylem/leaf-agent.yaml
dpkg -r xylem
retry is_inactive $unit.socket
test ! -e /run/$unit.handover
`;

const GENERATED = String.raw`
xylem tokens add --site berlin | test-node /opt/old/apps/cli/bin/xylem.js join --yes $join_flags
install -m 644 /out/leaf-agent /var/lib/xylem/leaf-agent/
await_agent
fails xylem agents upgrade --all --to ${good}
xylem join --update-service
forward
test -S /run/xylem-handover/leaf-agent
test "$(stat -c '%U %a' /run/xylem-handover)" = 'root 700'
setpriv --reuid nobody --regid nogroup --clear-groups test ! -w /run/xylem-handover/leaf-agent
start_sessions
upgrade_and_restart
finish_sessions
stop_while_parked /var/lib/xylem/leaf-agent/leaf-agent.yaml
xylem uninstall --dir /var/lib/xylem/leaf-agent --yes
retry is_inactive $unit.socket
test -z "$(find /etc/systemd /run/xylem-handover -mindepth 1 -name '*leaf-agent*')"
`;

async function run(t: TestContext, script: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-handover-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  writeStandInReleases(directory, { node: '/usr/local/bin/test-node', repository: '/opt/xylem', directory: '' });
  const [, oldXylem] = await releaseCommand(findRelease('0.3'));
  execFileSync('cp', ['-a', join(oldXylem, '../../../..'), join(directory, 'old')]);
  const log = await runUnderSystemd(directory, `${PRELUDE}${script}\necho finished`, await findSystemd257());
  assert.ok(log.includes('\nfinished\n'), log.slice(-16_000));
  for (const line of log.match(/^longest pause: .*/gm) ?? []) t.diagnostic(line);
  assert.match(log, /^transactions: 1$/m);
  assert.match(log, new RegExp(`^berlin/a1 +\\S+ +rolled-back +version ${crashing} exited`, 'm'));
  assert.match(log, /^while it cannot start: activating, socket active$/m);
  return log;
}

test('the packaged unit drains 0.3, and then keeps sessions across every kind of restart', async (t) => {
  const log = await run(t, PACKAGED);
  assert.match(log, /^drained$/m);
  assert.match(log, /^berlin\/a1 +0\.1\.0 +upgraded /m);
  assert.match(log, /^socket: xylem-leaf-agent 600$/m);
});

test('an updated unit of xylem join keeps sessions, in a socket that no other account can reach', async (t) => {
  assert.match(await run(t, GENERATED), /^berlin\/a1 +\S+ +failed +cannot run programs in /m);
});
