/** Measures policy decisions with many label rules. */
import { decodeSiteLabels } from '@xylem/policy/labels';
import type { SiteLabelMap } from '@xylem/policy/labels';
import { evaluatePolicy, readNewPolicy } from '@xylem/policy';
import type { BenchRun } from './run.ts';

const RULES = 2_000;
const SITES = 2_000;

/** The rules of each case, by their index. The user is in no group but `everyone`. */
const CASES: Readonly<Record<string, (index: number) => string>> = {
  'one rule matches each site': (index) => `allow: [everyone], labels: { env: prod, team: t${index} }`,
  'one rule matches a node of each site': (index) => `allow: [everyone], labels: { role: db, team: 't${index}' }`,
  'every rule matches every site, each for one user': (index) =>
    `allow: [user${index}], labels: { env: prod, region: 'eu-*' }`,
};

interface PolicyTimings {
  readonly name: string;
  /** The first decision for each site, as after a change of its labels. */
  readonly firstMs: readonly number[];
  readonly laterMs: readonly number[];
}

function buildSiteLabels(hasNodeLabels: boolean): SiteLabelMap {
  const nodes = hasNodeLabels ? [{ node: 'db', labels: ['role=db'] }] : [];
  const sites = Array.from({ length: SITES }, (_, index) =>
    decodeSiteLabels({ leaf: `site${index}`, labels: ['env=prod', 'region=eu-west', `team=t${index}`], nodes }),
  );
  return new Map(sites.map((site) => [site.leaf, site]));
}

/** Times one allowed decision per site, twice, for each case. */
function timePolicyDecisions(): readonly PolicyTimings[] {
  return Object.entries(CASES).map(([name, rule]) => {
    const lines = Array.from({ length: RULES }, (_, index) => `  - { name: r${index}, ${rule(index)} }\n`);
    const read = readNewPolicy(`rules:\n${lines.join('')}`);
    if (!read.ok) throw new Error(`the policy of "${name}" is invalid: ${read.problems[0]?.message}`);
    const policy = { ...read.policy, siteLabels: buildSiteLabels(rule(0).includes('role')) };
    const time = (leaf: string): number => {
      const query = { user: 'user7', groups: [], leaf, node: 'db', port: 22, nowMs: 0 };
      const startedAt = performance.now();
      if (!evaluatePolicy(policy, query).allowed) throw new Error(`the policy of "${name}" denies db.${leaf}`);
      return performance.now() - startedAt;
    };
    const leaves = [...policy.siteLabels.keys()];
    return { name, firstMs: leaves.map(time), laterMs: leaves.map(time) };
  });
}

export function benchPolicy({ report }: Pick<BenchRun, 'report'>): Promise<void> {
  const table = 'Policy decision with 2,000 label rules';
  for (const { name, firstMs, laterMs } of timePolicyDecisions()) {
    for (const [column, times] of Object.entries({ first: firstMs, later: laterMs })) {
      const sorted = times.toSorted((a, b) => a - b);
      for (const percentile of [50, 99]) {
        const microseconds = (sorted[Math.floor((sorted.length * percentile) / 100)] ?? 0) * 1_000;
        report.record(table, `µs, ${name}`, `${column} decision, p${percentile}`, microseconds);
      }
    }
  }
  report.about(
    'Decisions are timed in one process, for 2,000 sites. The first decision for a site resolves its label rules.',
  );
  return Promise.resolve();
}
