/** Generates the policy and the stored records of a deployment of a given size. */
import { AUTHORITY_PREFIX, identityKey, inventoryKey, userKey } from '@xylem/pki';
import { openEmbeddedStore, readSnapshot, restoreEmbeddedStore } from '@xylem/store';

export interface DeploymentSize {
  readonly users: number;
  readonly groupsPerUser: number;
  readonly rules: number;
  readonly apps: number;
  readonly sites: number;
}

export type StoredRecord = readonly [key: string, value: object];

const DAY_MS = 86_400_000;

/** Scale 1 is the usual deployment. Scale 10 has a hundred times its memberships. */
export function scaleDeployment(scale: number): DeploymentSize {
  return { users: 300 * scale, groupsPerUser: 20 * scale, rules: 100 * scale, apps: 50 * scale, sites: 200 * scale };
}

/** Each user is in `staff` and in about a fifth of the teams. */
function countTeams({ groupsPerUser }: DeploymentSize): number {
  return 5 * groupsPerUser;
}

/** Returns a policy of `size.rules` rules, which begins with the caller's own: each is a YAML mapping on one line. */
export function buildSizedPolicy(size: DeploymentSize, admin: string, ownRules: readonly string[] = []): string {
  const rules = Array.from({ length: size.rules - ownRules.length }, (_, index) => {
    const team = `group:team${index % countTeams(size)}`;
    const [site, label] = [`site${index % size.sites}`, `team: t${index % countTeams(size)}`];
    const kinds = [
      `allow: [${team}], sites: [${site}], nodes: ['web:22,443'], logins: [deploy]`,
      `allow: [${team}], labels: { env: staging, ${label} }, logins: [deploy]`,
      `allow: [${team}], apps: [app${index % size.apps}.example.com]`,
      `allow: [user${index % size.users}], sites: [${site}], nodes: ['db:5432'], mfa: 1h`,
      `allow: [group:staff], sites: [${site}], nodes: ['web:443']`,
      `allow: [${team}], labels: { env: prod, ${label} }, logins: [root], requestable: { approvers: [group:team0], maxDuration: 4h }`,
      `deny: [${team}], sites: [${site}], nodes: [db]`,
    ];
    return `{ name: rule${index}, ${kinds[index % kinds.length]} }`;
  });
  const apps = Array.from({ length: size.apps }, (_, index) => {
    return `  app${index}.example.com: web.site${index % size.sites}:443\n`;
  });
  const entries = [...ownRules, ...rules].map((rule) => `  - ${rule}\n`);
  return `admins: [${admin}]\napps:\n${apps.join('')}rules:\n${entries.join('')}`;
}

/** Returns the users `user0`, `user1`…, and the labelled sites `site0`, `site1`…, whose agents do not run. */
export function buildSizedRecords(size: DeploymentSize): readonly StoredRecord[] {
  const nowMs = Date.now();
  const users = Array.from({ length: size.users }, (_, index): StoredRecord => {
    const teams = Array.from({ length: size.groupsPerUser - 1 }, (_unused, offset) => {
      return `team${(index + 3 * offset) % countTeams(size)}`;
    });
    const [name, groups] = [`user${index}`, ['staff', ...teams].toSorted()];
    return [userKey(name), { name, groups, disabled: false, changedBy: 'bench', changedAtMs: nowMs }];
  });
  const nodes = [
    { name: 'web', ports: [22, 443] },
    { name: 'db', ports: [22, 5_432] },
  ];
  const certificate = { generation: 1, key: '', previousKey: '', root: '', trust: 0 };
  const addresses = { hosts: [], machineAddresses: [], enforcesAppRules: true };
  const sites = Array.from({ length: size.sites }, (_, index): StoredRecord[] => {
    const [leaf, identity] = [`site${index}`, `leaf/site${index}/agent/a1`];
    const labels = [`env=${index % 3 === 0 ? 'staging' : 'prod'}`, `team=t${index % countTeams(size)}`];
    return [
      [identityKey(identity), { identity, ...certificate, issuedAtMs: nowMs, notAfterMs: nowMs + DAY_MS }],
      [inventoryKey(identity), { leaf, agent: 'a1', nodes, addresses, seenAtMs: nowMs, proxy: 'p1', detail: '' }],
      [`${AUTHORITY_PREFIX}labels/${leaf}`, { leaf, labels, nodes: [] }],
    ];
  });
  return [...users, ...sites.flat()];
}

/** Adds records to the embedded store of a registry that has run before, and is stopped. */
export async function fillEmbeddedStore(dataDir: string, added: readonly StoredRecord[]): Promise<void> {
  const store = openEmbeddedStore({ dataDir });
  const { records, revision } = await readSnapshot(store).finally(() => store.close());
  const encoded = added.map(([key, value]) => ({ key, value: JSON.stringify(value) }));
  restoreEmbeddedStore(dataDir, { records: [...records, ...encoded], minRevision: revision, force: true });
}
