/** Runs the upgrade guide's commands for upgrading and rolling back, under systemd, with the released executable. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runUnderSystemd, systemdSkipReason } from '@xylem/e2e-kit/systemd';
import { REPOSITORY } from '@xylem/harness';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';

const GUIDE = readFileSync(join(REPOSITORY, 'docs/operate/upgrade.md'), 'utf8');
const RELEASE = findRelease('0.8');
const UPGRADE = readCommands('Upgrade a deployment');
const ROLL_BACK = readCommands(`Roll back to ${RELEASE.name}`);
const UNKNOWN_KEYS = listKeys(readSection(`Roll back to ${RELEASE.name}`));
const UNDER_SYSTEMD = { skip: systemdSkipReason() };

const SCRIPT = `
sudo() { "$@"; }
retry() { for _ in $(seq 60); do "$@" && return; sleep 1; done; return 1; }
exits() { local status=0; "\${@:2}" || status=$?; test $status = $1; }
log_in() { current login --root 127.0.0.1:7200 --pin $(grep -om 1 'sha256:[0-9a-f]*' instructions) "$@"; }
main_pid() { systemctl show --value --property=MainPID $1; }
set_up() {
  ssh-keygen -A
  systemctl start ssh
  (umask 077; echo 'a long enough password' > password; touch key)
  xylem server --user root --password-file password --address 127.0.0.1 --yes 2> instructions
  log_in --user root --password-file password
  xylem tokens add --site berlin | xylem join --node web=127.0.0.1:22 --ssh --yes
}
add_data() {
  xylem tokens add --site tokyo --ttl 1h > token
  xylem users add bob --password-file password
  log_in --user bob --password-file password --identity-dir /run/bob
  xylem users disable bob
  xylem service-accounts add ci
  xylem api-keys add ci > key
}
check() {
  retry current ssh web.berlin true
  exits 77 current connect web.berlin:22 --root 127.0.0.1:7200 --identity-dir /run/bob
  log_in --user root --password-file password
  log_in --api-key-file key --identity-dir /run/ci
  xylem diff access --prune
  retry xylem doctor
  xylem audit verify /var/lib/xylem/server/registry.audit
}
cd /out
cp /usr/local/bin/xylem /usr/local/bin/current

report() {
  for unit in xylem-server xylem-leaf-agent; do
    cmp -s /proc/$(main_pid $unit)/exe released && echo "result: $unit released" || echo "result: $unit current"
  done
}
upgrade() {
  install /usr/local/bin/current xylem-linux-x64
  ${UPGRADE}
  xylem server
  # Here the current xylem is a wrapper, so the new unit names the program behind it.
  sed -i -E 's,"?/usr/local/bin/xylem-program"?( "?/[^ ]*[.][jt]s"?)?,/usr/local/bin/xylem,g' /etc/systemd/system/xylem-server.service
  systemctl daemon-reload
  systemctl restart xylem-leaf-agent
  retry current ssh web.berlin true
}
# Sets a key of a configuration file, or without a value removes the keys.
configure() {
  (cd /opt/xylem/apps/e2e; test-node -e '
    const [file, keys, value] = process.argv.slice(1);
    const config = require("yaml").parseDocument(fs.readFileSync(file, "utf8"));
    for (const path of keys.split(",").map((key) => key.split(".")))
      if (value) config.setIn(path, JSON.parse(value));
      else if (config.hasIn(path)) config.deleteIn(path);
    fs.writeFileSync(file, String(config));' "$@")
}
prevents_start() {
  configure $1 $2 $3
  exits 2 ./released $(basename $1 .yaml) --config $1 2> refusal
  grep \${2#*.} refusal
}
install released /usr/local/bin/xylem
set_up
report

upgrade
report
add_data
xylem users set bob --email bob@example.com
xylem export --out access
cat > access/policy.yaml <<END
admins: [root]
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], logins: [root] }
  - { name: wiki, allow: [root], apps: [wiki.example.com] }
apps:
  wiki.example.com:
    upstream: web.berlin:3000
    exclusive: true
    plainIdentityHeaders: true
END
xylem apply access
cp -r access unedited
prevents_start /var/lib/xylem/server/registry.yaml backup.enabled true
prevents_start /var/lib/xylem/server/root-proxy.yaml audit.enabled true

sed -i /plainIdentityHeaders/d access/policy.yaml
xylem apply access
for file in server/registry server/root-proxy leaf-agent/leaf-agent; do
  configure /var/lib/xylem/$file.yaml ${UNKNOWN_KEYS.join(',')}
done
# Release 0.8 refuses an empty section, and continues the daily backups only in a named directory.
configure /var/lib/xylem/server/registry.yaml backup.dir '"/var/lib/xylem/server/backups"'
install released xylem-linux-x64
${ROLL_BACK}
systemctl restart xylem-leaf-agent
check
report
exits 2 xylem apply unedited 2> refusal
grep plainIdentityHeaders refusal
xylem join --dir /run/tokyo --node web=127.0.0.1:22 --no-start < token

upgrade
check
report
`;

test(`the rollback steps list exactly the configuration keys that ${RELEASE.name} lacks`, () => {
  const page = 'docs/reference/configuration.md';
  const released = execFileSync('git', ['show', `${RELEASE.ref}:${page}`], { cwd: REPOSITORY });
  // That release describes the keys of an external CA on another page.
  const known = new Set([...listKeys(released.toString()), 'tls.ca', 'tls.cert', 'tls.key']);
  const current = new Set(listKeys(readFileSync(join(REPOSITORY, page), 'utf8')));
  // A new section must be removed whole, because that release refuses it even when it is empty.
  const listed = [...current.difference(known)].map(
    (key) => UNKNOWN_KEYS.find((each) => key.startsWith(`${each}.`)) ?? key,
  );
  assert.deepEqual(new Set(UNKNOWN_KEYS), new Set(listed));
});

test(`a deployment of ${RELEASE.name} is upgraded, rolled back and upgraded again`, UNDER_SYSTEMD, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-rollback-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const [released] = await shippedReleaseCommand(RELEASE);
  copyFileSync(released, join(directory, 'released'));
  const log = await runUnderSystemd(directory, SCRIPT);
  const phases = ['released', 'current', 'released', 'current'];
  const results = phases.flatMap((phase) => [`xylem-server ${phase}`, `xylem-leaf-agent ${phase}`]);
  assert.deepEqual(log.match(/(?<=^result: ).*/gm), results, log.slice(-8_000));
});

function readSection(heading: string): string {
  return GUIDE.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? assert.fail(`no section "${heading}"`);
}

function readCommands(heading: string): string {
  return /```sh\n(.*?)```/s.exec(readSection(heading))?.[1] ?? assert.fail(`no commands under "${heading}"`);
}

/** Returns the keys in the first column of a page's tables. */
function listKeys(text: string): readonly string[] {
  return text.match(/(?<=^ *\| `)[^`]+(?=` \|)/gm) ?? [];
}
