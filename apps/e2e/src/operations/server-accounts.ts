/** Upgrades the service of a 0.4 server to separate accounts under a real systemd, and tries them. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { runUnderSystemd } from '@xylem/e2e-kit/systemd';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';

const SCRIPT = `
trap '[ $? = 0 ] || cat /out/server.log' EXIT
retry() { for _ in $(seq 120); do "$@" && return; sleep 0.5; done; return 1; }
show() { systemctl show --value --property=$1 xylem-server; }
registry() { pgrep -fn '^/usr/local/bin/.* server-registry'; }
as_proxy() { nsenter --mount --target $(show MainPID) setpriv --reuid xylem-server-proxy --regid xylem-server-shared --clear-groups "$@"; }
refused() { if as_proxy "$@"; then exit 1; fi; }
assert_owner() { test "$(stat --format %U $dir $dir/store.db | uniq)" = xylem-server-registry; }
dir=/var/lib/xylem/server
mkdir /etc/systemd/system/xylem-server.service.d
printf '[Service]\\nStandardOutput=append:/out/server.log\\n' > /etc/systemd/system/xylem-server.service.d/log.conf
ssh-keygen -A
systemctl start ssh
chmod 755 /out
/out/xylem-0.4 server --user root --address 127.0.0.1 --port 443 --yes 2> /run/instructions
systemctl stop xylem-server
install -m 644 $dir/store.db $dir/copy.db
truncate --size 64M $dir/root-proxy.audit

xylem server
$(grep -o 'xylem login .*' /run/instructions) --password-file $dir/first-password
xylem tokens add --site berlin | xylem join --node web=127.0.0.1:22 --ssh --closed --yes
main=$(show MainPID)
assert_owner
for pid in $main $(registry); do echo "result: $(ps -o user:40= $pid) $(grep CapPrm /proc/$pid/status | cut -f 2)"; done
for file in store.db store.db-wal copy.db admin/key.pem registry.yaml registry.audit first-password; do
  test -e $dir/$file
  refused head -c 1 $dir/$file
done
refused touch $dir/store.db-journal
refused touch $dir/root-proxy.yaml
refused ln $dir/root-proxy.audit $dir/p1/link
refused cat /proc/$(registry)/environ
xylem server
as_proxy test -r $dir/p1/key.pem

xylem site open web --for 1h
retry xylem ssh web.berlin true
retry eval 'test -s $dir/root-proxy.audit.*'
ssh-keygen -qt ed25519 -N '' -f /run/key
xylem login --sign-with /run/key --password-file $dir/first-password
mkdir -p ~/.ssh
echo 'AddKeysToAgent yes' > ~/.ssh/config
ssh-agent -a /run/ssh-agent sh -c 'xylem ssh web.berlin true && ssh-add -l' | grep 'no identities'
head -c 1M /dev/urandom > /run/original
mkfifo /run/pipe
# The copy cannot finish before the pipe has been read to its end.
xylem scp -O /run/original web.berlin:/run/pipe &
exec 3< /run/pipe
kill -KILL $(registry)
retry grep -q 'starting another' /out/server.log
retry xylem users ls
cmp /run/original - <&3
wait $!
retry xylem ssh web.berlin true
test $main = $(show MainPID)
retry grep -q dial.allowed $dir/root-proxy.audit

systemctl stop xylem-server
echo "result: stopped with $(show Result), $(pgrep -cG xylem-server-shared) processes left"
echo 'unknown: key' >> $dir/registry.yaml
systemctl start xylem-server
retry systemctl is-failed xylem-server
echo "result: status $(show ExecMainStatus)"

systemctl stop xylem-server
rm -r $dir
xylem server --user root --address 127.0.0.1 --yes
assert_owner
echo result: installed anew
`;

/** @param tree As for `runUnderSystemd`. */
export async function checkServerAccounts(t: TestContext, tree?: string): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-server-accounts-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const [earlier] = await shippedReleaseCommand(findRelease('0.4'));
  copyFileSync(earlier, join(directory, 'xylem-0.4'));
  const log = await runUnderSystemd(directory, SCRIPT, tree);
  const expected = [
    // Both keep CAP_NET_BIND_SERVICE alone.
    'xylem-server-proxy 0000000000000400',
    'xylem-server-registry 0000000000000400',
    'stopped with success, 0 processes left',
    'status 2',
    'installed anew',
  ];
  assert.deepEqual(log.match(/(?<=^result: ).*/gm), expected, log.slice(-8_000));
}
