import { explain } from '@xylem/base';
import type { Explanation as ExplanationFields } from '@xylem/base';
import { PROBLEMS, couldNotCheck, formatNames, formatTitle, runChecks } from '@xylem/status/problems';
import type { Finding, Problem } from '@xylem/status/problems';
import { AccessService } from '@xylem/wire/access';
import { UpgradeService } from '@xylem/wire/upgrade';
import { accessSummary } from '../access/summary.ts';
// Needed because the health check for approvers imports the policy parser.
import '../administration/policy/parser-setup.ts';
import { call } from '../calls.ts';
import { proxyNames, sites, unresponsiveProxies } from '../live.ts';
import { RequestFailedError } from '../session.ts';
import { isSiteOffline } from '../sites/sites.ts';
import { Explanation } from '../ui/problem.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';
import { Section } from '../ui/section.tsx';
import { State } from '../ui/state.tsx';
import { waitingDevices } from '../waiting-devices.ts';
import './overview.css';

const REFRESH_MS = 30_000;
const NOT_IMPLEMENTED = 501;
const SEVERITIES = {
  fail: { order: 0, mood: 'bad', label: 'Problem:' },
  outage: { order: 0, mood: 'bad', label: 'Problem:' },
  warn: { order: 1, mood: 'partly', label: 'Warning:' },
  advice: { order: 2, mood: 'none', label: 'Advice:' },
} as const;
/** If a problem has more distinct messages than this, show only the affected names and the general remedy. */
const MAX_EXPLAINED = 3;

interface AttentionItem extends Pick<Problem, 'severity' | 'link'> {
  readonly title: string;
  /** `names` is empty if the cause has them. */
  readonly lines: readonly ({ readonly names: string } & ExplanationFields)[];
}

async function fetchItems(): Promise<readonly AttentionItem[]> {
  const failures: Finding[] = [];
  const findings = await runChecks('overview', {
    status: await call(AccessService.getStatus, {}).catch((error) => void failures.push(couldNotCheck('mesh', error))),
    describeAgents: (request) => call(UpgradeService.describeAgents, request),
    registry: (method, request) => call(method, request),
    isUnsupported: (error) => error instanceof RequestFailedError && error.status === NOT_IMPLEMENTED,
  });
  const named = [...findings, ...failures].filter(({ subjects }) => subjects.length > 0);
  return [...Map.groupBy(named, ({ problem }) => problem)].flatMap(([id, own]) =>
    id ? summarize(PROBLEMS[id], own) : [],
  );
}

function summarize(problem: Problem, findings: readonly Finding[]): AttentionItem {
  const listNames = (some: readonly Finding[]): string[] => [...new Set(some.flatMap(({ subjects }) => subjects))];
  const groups = [...Map.groupBy(findings, ({ text }) => text).values()];
  const general = explain('', ...(problem.remedies ?? [problem.remedy]));
  const isExplained = groups.length <= MAX_EXPLAINED;
  const lines = (isExplained ? groups : [findings]).map((own) => {
    const names = formatNames(listNames(own));
    const { cause, remedies } = (isExplained && own[0]?.explanation) || general;
    const shown = cause.includes(names) ? '' : shortenMachineNames(names);
    return { names: shown, cause: shortenMachineNames(cause), remedies };
  });
  return { ...problem, title: formatTitle(problem.title, listNames(findings).length), lines };
}

/** Shortens `web/web` to `web`, as other screens do. */
function shortenMachineNames(line: string): string {
  return line.replaceAll(/(?<=^| )([\w-]+)\/\1(?![\w-])/g, '$1');
}

/** Builds the item for pending access requests. It is not part of PROBLEMS, because the count depends on the viewer. */
function summarizeRequests(pending: number): readonly AttentionItem[] {
  const title = `${formatTitle(['access request waits', 'access requests wait'], pending)} for your approval`;
  return pending === 0 ? [] : [{ severity: 'warn', title, lines: [], link: '/access' }];
}

/** Shows administrators and auditors what needs attention. */
export function OverviewScreen() {
  const checks = useQuery([], fetchItems, REFRESH_MS);
  const items = [...summarizeRequests(accessSummary.value.pending), ...(checks.value.value ?? [])].sort(
    (a, b) => SEVERITIES[a.severity].order - SEVERITIES[b.severity].order,
  );
  return (
    <Screen title="Overview">
      <Figures />
      <Section title="Needs attention">
        {items.length > 0 && (
          <ul class="card attention">
            {items.map((item) => (
              <Item key={item.title} item={item} />
            ))}
          </ul>
        )}
        <QueryResult query={checks} what="the checks">
          {() =>
            items.length === 0 && (
              <p class="placeholder">
                <State mood="good">Nothing needs attention</State>
              </p>
            )
          }
        </QueryResult>
      </Section>
    </Screen>
  );
}

function Figures() {
  const all = sites.value;
  const online = all?.filter((site) => !isSiteOffline(site)).length;
  const proxies = all && proxyNames.value.split(' ').filter(Boolean).length;
  const connections = all?.reduce((total, site) => total + site.openConnections, 0);
  const { pending } = accessSummary.value;
  const figures = [
    ['Sites online', '/', online, all?.length],
    ['Root proxies', '/mesh', proxies, proxies && proxies + unresponsiveProxies.value.length],
    ['Open connections', '/connections', connections],
    ['To approve', pending > 0 ? '/access' : '/administration/members', pending + waitingDevices.value],
  ] as const;
  return (
    <div class="figures">
      {figures.map(([label, link, value, total]) => (
        <a key={label} class="card" href={link}>
          <span class="dim">{label}</span>
          <b>
            {value?.toLocaleString('en') ?? '–'}
            {total !== undefined && <small> of {total.toLocaleString('en')}</small>}
          </b>
        </a>
      ))}
    </div>
  );
}

/** Only the title is a link, because a command inside a link cannot be selected and copied. */
function Item({ item: { severity, title, lines, link } }: { readonly item: AttentionItem }) {
  return (
    <li>
      <State mood={SEVERITIES[severity].mood}>
        <span class="unseen">{SEVERITIES[severity].label}</span>
      </State>
      <b>{link === undefined ? title : <a href={link}>{title}</a>}</b>
      <div class="dim">
        {lines.map(({ names, ...explanation }) => (
          <div key={names + explanation.cause}>
            {names && `${names}\n`}
            <Explanation of={explanation} />
          </div>
        ))}
      </div>
    </li>
  );
}
