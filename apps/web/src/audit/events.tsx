import { useSignal } from '@preact/signals';
import { ANY_USER, describeAuditDetail, describeAuditEvent, listAuditSummary, parseAuditLine } from '@xylem/audit/view';
import type { AuditLine } from '@xylem/audit/view';
import { escapeUnprintable } from '@xylem/base';
import { lineDiff } from '@xylem/base/line-diff';
import { AdminService } from '@xylem/wire/admin';
import { ChangedLines } from '../administration/policy/review.tsx';
import { call } from '../calls.ts';
import { linkToAudit, linkToRecording, linkToRequest } from '../route.ts';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import { State } from '../ui/state.tsx';
import { localizeTimes } from '../ui/time.ts';

const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: 'full' });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });
/** The sentences of a summary that a closed event shows. */
const FOLDED_SENTENCES = 3;

/** Maps each event detail whose value is an ID to a function that builds the link for that ID. */
const LINKS = new Map<string, (id: string) => string>([
  ['request', linkToRequest],
  ['requests', linkToRequest],
  ['recording', (id) => linkToRecording(id)],
  ['session', (session) => linkToAudit('sessions', { session })],
]);

export function EventList({ rows }: { readonly rows: readonly string[] }) {
  const days = Map.groupBy(rows, (text) => DAY.format(new Date(parseAuditLine(text).time)));
  return (
    <>
      {[...days].map(([day, ofDay]) => (
        <section key={day} class="card audit" aria-label={day}>
          <h2>{day}</h2>
          {ofDay.map((text) => (
            <Line key={text} line={parseAuditLine(text)} />
          ))}
        </section>
      ))}
    </>
  );
}

function Line({ line }: { readonly line: AuditLine }) {
  const [actor, action, subject] = describeAuditEvent(line).map(escapeUnprintable);
  const hint = localizeTimes(escapeUnprintable(describeAuditDetail(line, FOLDED_SENTENCES)));
  const { time, service, instance, kind: name, outcome, details, diff } = line;
  const summary = listAuditSummary(line);
  const mood = outcome === 'denied' ? 'partly' : outcome === 'failed' ? 'bad' : undefined;
  const affects = line.affected?.map((user) =>
    user === ANY_USER ? 'too many users to list' : user.slice('user/'.length),
  );
  const all = {
    ...details,
    ...(affects?.length && { affects: affects.join(', ') }),
    outcome,
    kind: name,
    written: `by ${service} ${instance}`,
  };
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
        <PolicyChange version={Number(details['version'])} diff={diff} />
      )}
      <dl>
        {isOpen.value && summary.length > FOLDED_SENTENCES && (
          <div>
            <dt>effects</dt>
            <dd>
              {summary.map((sentence, index) => (
                <p key={index}>{localizeTimes(escapeUnprintable(sentence))}</p>
              ))}
            </dd>
          </div>
        )}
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

/** An event without a `diff` is compared from the policy's history, while that still has both versions. */
function PolicyChange({ version, diff }: { readonly version: number; readonly diff: AuditLine['diff'] }) {
  const label = `Changes in version ${version}`;
  const fetchLines = async () => diff ?? lineDiff(await fetchPolicyText(version - 1), await fetchPolicyText(version));
  return (
    <QueryResult query={useQuery([version], fetchLines, ONCE)} what="the changed lines">
      {(lines) => lines.length > 0 && <ChangedLines label={label} all={lines} />}
    </QueryResult>
  );
}

async function fetchPolicyText(version: number): Promise<string> {
  // In a request, version 0 would mean the active one.
  return version > 0 ? (await call(AdminService.getPolicy, { version: BigInt(version) })).yaml : '';
}

function Detail({ name, value }: { readonly name: string; readonly value: string }) {
  if (/^[\d-]{10}T[\d:.]+Z$/.test(value)) return <time title={value}>{localizeTimes(value)}</time>;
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
