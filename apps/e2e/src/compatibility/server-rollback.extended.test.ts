/** Follows "Roll back a server to 0.4" in the upgrade guide, under systemd, with a server that this release installed. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runUnderSystemd, systemdSkipReason } from '@xylem/e2e-kit/systemd';
import { REPOSITORY } from '@xylem/harness';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';

const GUIDE = readFileSync(join(REPOSITORY, 'docs/operate/upgrade.md'), 'utf8');
const STEPS = /^## Roll back a server to 0\.4$.*?```sh\n(.*?)```/ms.exec(GUIDE)?.[1] ?? assert.fail('no steps');

const SCRIPT = `
sudo() { "$@"; }
retry() { for _ in $(seq 60); do "$@" && return; sleep 1; done; return 1; }
exits() { local status=0; "\${@:2}" || status=$?; test $status = $1; }
log_in() { current login --root 127.0.0.1:7200 --pin $(grep -om 1 'sha256:[0-9a-f]*' instructions) "$@"; }
check() {
  retry current ssh web.berlin true
  exits 77 current connect web.berlin:22 --root 127.0.0.1:7200 --identity-dir /run/bob
  log_in --user root --password-file password
  log_in --api-key-file key --identity-dir /run/ci
  xylem diff access --prune
  retry xylem doctor
  xylem audit verify /var/lib/xylem/server/registry.audit
  echo "result: $(ps -o user:40= $(systemctl show --value --property=MainPID xylem-server))"
}
cd /out
cp /usr/local/bin/xylem /usr/local/bin/current
ssh-keygen -A
systemctl start ssh
(umask 077; echo 'a long enough password' > password; touch key)
xylem server --user root --password-file password --address 127.0.0.1 --yes 2> instructions
log_in --user root --password-file password
xylem tokens add --site berlin | xylem join --node web=127.0.0.1:22 --ssh --yes
xylem tokens add --site tokyo --ttl 1h > token
xylem users add bob --password-file password
log_in --user bob --password-file password --identity-dir /run/bob
xylem users disable bob
xylem service-accounts add ci
xylem api-keys add ci > key
xylem export --out access
cat > access/policy.yaml <<END
admins: [root]
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], logins: [root], delegate: false }
  - { name: db, allow: [root], sites: ['*'], nodes: [db], databaseRoles: [owner], databaseSessionRole: owner }
END
xylem apply access
cp -r access unedited

sed -i -E 's/, (delegate|databaseSessionRole): [a-z]+//' access/policy.yaml
xylem apply access
rm access/deployment.yaml
${STEPS}
check
exits 2 xylem apply unedited 2> refusal
for word in Deployment delegate databaseSessionRole; do grep $word refusal; done
current join --dir /run/tokyo --node web=127.0.0.1:22 --no-start < token

install /usr/local/bin/current /usr/local/bin/xylem
xylem server
check
`;

test('a server goes back to 0.4 and forward again', { skip: systemdSkipReason(), timeout: 600_000 }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-rollback-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const [released] = await shippedReleaseCommand(findRelease('0.4'));
  copyFileSync(released, join(directory, 'xylem-linux-x64'));
  const log = await runUnderSystemd(directory, SCRIPT);
  assert.deepEqual(log.match(/(?<=^result: ).*/gm), ['xylem-server', 'xylem-server-proxy'], log.slice(-8_000));
});
