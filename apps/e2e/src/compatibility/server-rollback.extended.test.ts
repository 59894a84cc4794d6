/** Runs the upgrade guide's commands for upgrading and rolling back, under systemd, with the released executables. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { runUnderSystemd, systemdSkipReason } from '@xylem/e2e-kit/systemd';
import { REPOSITORY } from '@xylem/harness';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';

const GUIDE = ['docs/operate/upgrade.md', 'docs/reference/earlier-releases.md']
  .map((page) => readFileSync(join(REPOSITORY, page), 'utf8'))
  .join('');
const UPGRADE = readCommands('Upgrade a deployment');
const ROLL_BACK = readCommands('Roll back to 0.7');
const UNKNOWN_TO_07 = listKeys(readSection('Roll back to 0.7'));
const UNKNOWN_TO_06 = [...UNKNOWN_TO_07, ...listKeys(readSection('Roll back to 0.6'))];
const UNDER_SYSTEMD = { skip: systemdSkipReason() };

const FUNCTIONS = `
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
`;

const FROM_AND_TO_PREVIOUS = `
report() {
  for unit in xylem-server xylem-leaf-agent; do
    cmp -s /proc/$(main_pid $unit)/exe released && echo "result: $unit released" || echo "result: $unit current"
  done
}
upgrade() {
  install /usr/local/bin/current xylem-linux-x64
  ${UPGRADE}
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
    embedOrigins: [https://home.example.com]
    cookieDomain: example.com
    title: Wiki
    signInTtl: 7d
END
xylem apply access
cp -r access unedited
prevents_start /var/lib/xylem/server/registry.yaml audit.maxBytes 1073741824
prevents_start /var/lib/xylem/server/root-proxy.yaml http.redirect '"127.0.0.1:8080"'
prevents_start /var/lib/xylem/leaf-agent/leaf-agent.yaml upgrade.signersFile '"/etc/signers"'

sed -i -E '/ apps:|^ *(exclusive|embedOrigins|cookieDomain|title|signInTtl|email):/d' $(find access -name '*.yaml')
xylem apply access
for file in server/registry server/root-proxy leaf-agent/leaf-agent; do
  configure /var/lib/xylem/$file.yaml ${UNKNOWN_TO_06.join(',')}
done
install released xylem-linux-x64
${ROLL_BACK}
systemctl restart xylem-leaf-agent
check
report
exits 2 xylem apply unedited 2> refusal
for words in '"apps"' '"exclusive", "embedOrigins", "cookieDomain" and 2 more' email; do grep "$words" refusal; done
xylem join --dir /run/tokyo --node web=127.0.0.1:22 --no-start < token

upgrade
check
report
`;

const BACK_TO_04 = `
report() { echo "result: $(ps -o user:40= $(main_pid xylem-server))"; }
set_up
add_data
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
install released xylem-linux-x64
${ROLL_BACK.replace('systemctl restart xylem-server', 'xylem server')}
check
report
exits 2 xylem apply unedited 2> refusal
for word in Deployment delegate databaseSessionRole; do grep $word refusal; done
current join --dir /run/tokyo --node web=127.0.0.1:22 --no-start < token

install /usr/local/bin/current /usr/local/bin/xylem
xylem server
check
report
`;

for (const [release, listed] of Object.entries({ '0.7': UNKNOWN_TO_07, '0.6': UNKNOWN_TO_06 }))
  test(`the rollback steps list exactly the configuration keys that ${release} lacks`, () => {
    const page = 'docs/reference/configuration.md';
    const released = execFileSync('git', ['show', `${findRelease(release).ref}:${page}`], { cwd: REPOSITORY });
    const known = new Set(listKeys(released.toString()));
    const current = new Set(listKeys(readFileSync(join(REPOSITORY, page), 'utf8')));
    assert.deepEqual(new Set(listed), current.difference(known));
  });

test('a deployment of 0.6 is upgraded, rolled back and upgraded again', UNDER_SYSTEMD, async (t) => {
  const phases = ['released', 'current', 'released', 'current'];
  const results = phases.flatMap((phase) => [`xylem-server ${phase}`, `xylem-leaf-agent ${phase}`]);
  await assertResults(t, '0.6', FROM_AND_TO_PREVIOUS, results);
});

test('a server goes back to 0.4 and forward again', UNDER_SYSTEMD, async (t) => {
  await assertResults(t, '0.4', BACK_TO_04, ['xylem-server', 'xylem-server-proxy']);
});

async function assertResults(
  t: TestContext,
  release: string,
  script: string,
  results: readonly string[],
): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-rollback-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const [released] = await shippedReleaseCommand(findRelease(release));
  copyFileSync(released, join(directory, 'released'));
  const log = await runUnderSystemd(directory, FUNCTIONS + script);
  assert.deepEqual(log.match(/(?<=^result: ).*/gm), results, log.slice(-8_000));
}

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
