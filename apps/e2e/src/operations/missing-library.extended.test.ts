/** Upgrades an agent of 0.8 to this checkout's executable, under the packaged unit, on a machine without libatomic. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runUnderSystemd } from '@xylem/e2e-kit/systemd';
import { ownExecutablePlatform } from '@xylem/service/executables';
import { VERSION } from '@xylem/service/version';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit/releases';

/** The server and the CLI load the library from /opt/hidden, and the agent's unit does not. */
const SCRIPT = String.raw`
set -E -o pipefail
retry() { for _ in $(seq 200); do "$@" && return; sleep 0.5; done; return 1; }
trap 'journalctl --no-pager -n 60 -u "xylem-*"' ERR
systemctl start systemd-journald
mkdir -p /etc/xylem /opt/hidden /usr/share/xylem/downloads
libraries=$(ldconfig -p | sed -n 's/.*libatomic.so.1 .*=> //p')
for library in $libraries; do cp "$library" /opt/hidden; rm "$library"; done
export LD_LIBRARY_PATH=/opt/hidden
gzip -1 </usr/local/bin/xylem-program >/usr/share/xylem/downloads/xylem-${VERSION}-${ownExecutablePlatform()}.gz
xylem server --site berlin --user root --address 127.0.0.1 >/run/instructions 2>&1 &
retry grep -q 'xylem login' /run/instructions
echo 'a long password' | xylem users add carol --group team --password-file -
pin=$(grep -o 'sha256:[0-9a-f]*' /run/instructions | head -1)
echo 'a long password' | xylem login --root 127.0.0.1:7200 --pin "$pin" --user carol --password-file -
test-node -e 'http.createServer((_, response) => response.end()).listen(80)' &

install /out/old /usr/bin/xylem
cp /opt/xylem/deploy/systemd/xylem-leaf-agent.* /etc/systemd/system/
systemd-sysusers /opt/xylem/deploy/systemd/xylem.sysusers.conf
directory=/var/lib/xylem-leaf-agent
install -d -o xylem-leaf-agent -g xylem-leaf-agent -m 700 $directory
xylem tokens add --site berlin | setpriv --reuid xylem-leaf-agent --regid xylem-leaf-agent --clear-groups \
  /usr/bin/xylem join --dir $directory --no-start --name a1 --node web=127.0.0.1:80 --allow-upgrades
mv $directory/leaf-agent.yaml /etc/xylem/
systemctl daemon-reload
systemctl start xylem-leaf-agent
reachable() { retry xylem forward web.berlin:80 -- curl -fs 'http://{host}:{port}/'; xylem agents ls; }
reachable

xylem machines upgrade --all || echo "exit status $?"
reachable

for library in $libraries; do cp /opt/hidden/libatomic.so.1 "$library"; done
xylem machines upgrade --all --soak 1s
systemctl restart xylem-leaf-agent
reachable
echo finished
`;

test('an agent of 0.8 reports a missing libatomic and stays reachable, and upgrades once it is installed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-missing-library-'));
  t.after(() => rmSync(directory, { recursive: true }));
  copyFileSync((await shippedReleaseCommand(findRelease('0.8')))[0], join(directory, 'old'));
  const output = await runUnderSystemd(directory, SCRIPT);
  const report = `version ${VERSION} could not start: .* library was not found; .* install the package libatomic1 `;
  for (const expected of [
    `^berlin/a1 +0.8.0 +rolled-back +${report}`,
    '^exit status 1$',
    `^berlin/a1 +0.8.0 +enabled; last: rolled-back, ${report}`,
    `^berlin/a1 +0.8.0 +upgraded +running ${VERSION}$`,
    `^berlin/a1 +${VERSION} +enabled; last: upgraded`,
    '^finished$',
  ])
    assert.ok(new RegExp(expected, 'm').test(output), `${expected} is missing from:\n${output}`);
});
