/** Runs an administrator's scripts under a release and under this checkout, and compares the state that they leave. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Machine } from '@xylem/e2e-kit/machine';
import { xylemCommand } from '@xylem/harness';
import type { Command } from '@xylem/harness';
import { SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { shippedReleaseCommand } from '@xylem/testkit';
import type { Release } from '@xylem/testkit';

/** XYLEM_PROFILE selects alice's login, even on a machine that has a local administrator. */
const PRELUDE = `
set -euo pipefail
export XYLEM_PROFILE=default
program=("$@")
xylem() { "\${program[@]}" "$@"; }
exits() { local status=0; "\${@:2}" || status=$?; test $status = $1; }
`;

const FILES = {
  'policy.yaml': `admins: [alice]
rules: [{ name: prod, allow: [group:ops], labels: { env: prod }, publish: [20000] }]
`,
  'team.yaml': `
- { kind: User, name: alice }
- { kind: User, name: bob, groups: [ops], logins: [deploy] }
- { kind: User, name: carol, groups: [dev] }
- { kind: User, name: dave, groups: [dev], disabled: true }
- { kind: ServiceAccount, name: ci }
- { kind: WorkloadRule, name: main, issuer: 'https://ci.example', audience: xylem, claims: { sub: main }, serviceAccount: ci }
- { kind: Labels, name: berlin, labels: { env: dev }, nodes: { db: { role: database } } }
- { kind: Publication, name: 20000, user: bob, to: 'web.berlin:80' }
`,
  /** What a script writes here must be equal too. */
  result: '',
};

const SCRIPTS = {
  'filters an export': `
    xylem apply policy.yaml team.yaml
    xylem api-keys add ci
    xylem export --out access
    tail -n +1 access/* > result
    rm access/{service-accounts,workload-rules}.yaml
    sed -i 's/- dev/- qa/' access/users.yaml
    xylem apply access`,
  'reviews and prunes files': `
    xylem apply policy.yaml team.yaml --owner acme
    sed -i '/carol\\|dave/d' team.yaml
    exits 1 xylem diff policy.yaml team.yaml --owner acme --prune > plan
    xylem apply policy.yaml team.yaml --owner acme --prune --expect $(grep -oP 'revision \\K\\w+' plan)
    exits 2 xylem apply team.yaml
    xylem export --owner acme | tee result | xylem diff - --owner acme
    grep User team.yaml | xylem apply - --owner acme --release`,
  'copies a deployment': `
    staging() { HOME=$STAGING XDG_CONFIG_HOME=$STAGING/.config xylem "$@"; }
    staging apply policy.yaml team.yaml
    staging export | xylem apply - || echo "status $?" > result`,
  'adds and removes staff': `
    for user in bob carol dave; do xylem users add $user --group dev --password-file password; done
    xylem users set bob --add-group ops --remove-group dev --add-login deploy
    xylem users add carol --replace --group qa
    xylem users disable carol
    xylem users rm dave
    exits 68 xylem users rm dave`,
  'rotates keys and tokens': `
    xylem service-accounts add ci --group ops
    xylem api-keys add ci
    old=$(xylem api-keys ls --json | grep -oP '"id": ?"\\K[^"]+')
    xylem api-keys add ci --ttl 30d
    xylem api-keys rm $old
    xylem tokens rm $(xylem tokens add --site lima --json | grep -oP '"fingerprint": ?"\\K[^"]+')
    xylem tokens add --uses 10 --label env=prod --site 'shop-{hostname}'`,
  'edits the policy and labels': `
    xylem apply policy.yaml team.yaml
    xylem policy get | sed s/group:ops/group:dev/ | xylem policy set -
    exits 77 xylem policy check carol db.berlin:5432
    xylem machines label berlin env=prod
    xylem machines label db.berlin --remove role
    xylem publish rm 20000`,
};

const READ_STATE = `
cat result
xylem export
for list in users api-keys tokens; do xylem $list ls --json; done
xylem api /v1/resources/owners
`;

/** Addresses, pins, IDs and times differ between any two deployments. */
const UNIQUE = /\b\d{13}\b|127\.0\.0\.1:\d+|sha256:\w+|(?<="(?:id|fingerprint|\w+At)": ?")[^"]+/g;

for (const [name, script] of Object.entries(SCRIPTS))
  for (const release of SERVER_RELEASES)
    test(`a script that ${name} leaves the same state as under ${release.name}`, (t) => compare(t, release, script));

async function compare(t: TestContext, release: Release, script: string): Promise<void> {
  const released = await shippedReleaseCommand(release);
  const readOutcome = async (program: Command): Promise<string> => {
    const machine = await startServer(t, program);
    const staging = script.includes('$STAGING') ? `STAGING='${(await startServer(t, program)).home}'` : '';
    for (const [name, text] of Object.entries(FILES)) machine.secret(name, text);
    await runScript(machine, ['set -x', staging, script].join('\n'));
    // The release's CLI reads both states, so that a new field is not a difference.
    machine.program = released;
    return (await runScript(machine, READ_STATE)).replaceAll(UNIQUE, '*');
  };
  assert.equal(await readOutcome(xylemCommand()), await readOutcome(released));
}

async function startServer(t: TestContext, program: Command): Promise<Machine> {
  const machine = new Machine(t);
  machine.program = program;
  await machine.server(join(machine.home, 'server'));
  return machine;
}

async function runScript(machine: Machine, script: string): Promise<string> {
  const output = await machine.run([], { wrapper: ['bash', '-c', PRELUDE + script, 'script'] });
  assert.match(output, /^0 /);
  return output;
}
