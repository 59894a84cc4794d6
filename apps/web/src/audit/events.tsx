import { useSignal } from '@preact/signals';
import { describeAuditDetail, describeAuditEvent, describeAuditReporter, parseAuditLine } from '@xylem/audit/view';
import type { AuditLine } from '@xylem/audit/view';
import { escapeUnprintable } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import { useMemo } from 'preact/hooks';
import { TextDiff } from '../administration/policy/review.tsx';
import { call } from '../calls.ts';
import { linkToAudit, linkToRecording, linkToRequest } from '../route.ts';
import { Query, QueryResult } from '../ui/query.tsx';
import { State } from '../ui/state.tsx';

const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: 'full' });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

/** Maps each event detail whose value is an ID to a function that builds the link for that ID. */
const LINKS = new Map<string, (id: string) => string>([
  ['request', linkToRequest],
  ['requests', linkToRequest],
  ['recording', (id) => linkToRecording(id)],
  ['session', (session) => linkToAudit('sessions', { session })],
]);

export function EventList({ rows }: { readonly rows: readonly string[] }) {
  const days = Map.groupBy(rows.map(parseAuditLine), ({ time }) => DAY.format(new Date(time)));
  return (
    <>
      {[...days].map(([day, ofDay]) => (
        <section key={day} class="card audit" aria-label={day}>
          <h2>{day}</h2>
          {ofDay.map((line, index) => (
            <Line key={index} line={line} />
          ))}
        </section>
      ))}
    </>
  );
}

function Line({ line }: { readonly line: AuditLine }) {
  const [actor, action, subject] = describeAuditEvent(line).map(escapeUnprintable);
  const hint = escapeUnprintable([describeAuditDetail(line), describeAuditReporter(line)].filter(Boolean).join('; '));
  const { time, service, instance, kind: name, outcome, details } = line;
  const mood = outcome === 'denied' ? 'partly' : outcome === 'failed' ? 'bad' : undefined;
  const all = { ...details, outcome, kind: name, written: `by ${service} ${instance}` };
  const isOpen = useSignal(false);
  return (
    <details onToggle={({ currentTarget }) => (isOpen.value = currentTarget.open)}>
      <summary>
        <time dateTime={time}>{TIME.format(new Date(time))}</time>
        <span>
          <b>{actor}</b> {action} <b>{subject}</b>
        </span>
        <span class="dim">{mood === undefined ? hint : <State mood={mood}>{hint || outcome}</State>}</span>
      </summary>
      {isOpen.value && name === 'policy.set' && outcome === 'done' && (
        <PolicyChange version={Number(details['version'])} />
      )}
      <dl>
        {Object.entries(all).map(([key, value]) => (
          <div key={key}>
            <dt>{key}</dt>
            <dd>
              <Detail name={key} value={String(value)} />
            </dd>
          </div>
        ))}
      </dl>
    </details>
  );
}

function PolicyChange({ version }: { readonly version: number }) {
  const texts = useMemo(
    () => new Query(() => Promise.all([fetchPolicyText(version - 1), fetchPolicyText(version)])),
    [version],
  );
  return (
    <QueryResult query={texts} what="the changed lines">
      {([before, after]) => <TextDiff label={`Changes in version ${version}`} before={before} after={after} />}
    </QueryResult>
  );
}

async function fetchPolicyText(version: number): Promise<string> {
  // In a request, version 0 would mean the active one.
  return version > 0 ? (await call(AdminService.getPolicy, { version: BigInt(version) })).yaml : '';
}

function Detail({ name, value }: { readonly name: string; readonly value: string }) {
  const link = LINKS.get(name);
  if (link === undefined || !/^[\w,-]+$/.test(value)) return <>{escapeUnprintable(value)}</>;
  return (
    <>
      {value.split(',').map((id) => (
        <a key={id} href={link(id)}>
          {id}{' '}
        </a>
      ))}
      {name === 'request' && <a href={linkToAudit('sessions', { request: value })}>(its sessions)</a>}
    </>
  );
}
