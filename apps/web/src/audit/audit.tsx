import { signal, useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { useEffect } from 'preact/hooks';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { searchAudit } from './lines.ts';
import { hintOf, sentenceOf } from './wording.ts';
import type { AuditLine } from './wording.ts';

/** What the lines have in common, in the words of their JSON. */
const KINDS = {
  Everything: '',
  Connections: '"kind":"dial.',
  'Signing in': '"kind":"user.log',
  Refused: '"outcome":"denied"',
  Failed: '"outcome":"failed"',
} as const;

const PAGE = 200;
/** What one file of an export holds at most. */
const EXPORTED = 100_000;
const EXPORTED_AT_ONCE = 4_000;
const TYPING_MS = 250;
const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: 'full' });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

const wanted = signal('');
const kind = signal<keyof typeof KINDS>('Everything');

export function AuditScreen() {
  const found = useSignal<access.SearchAuditResponse | undefined>(undefined);
  const problem = useSignal('');
  const words = [KINDS[kind.value], ...wanted.value.split(/\s+/)].filter((word) => word !== '');
  const sought = words.join(' ');
  const search = async (isCurrent: () => boolean, older?: access.SearchAuditResponse): Promise<void> => {
    try {
      const answer = await searchAudit(words, older?.sinceMs ?? 0n, PAGE);
      if (isCurrent()) found.value = { ...answer, lines: [...(older?.lines ?? []), ...answer.lines] };
      problem.value = '';
    } catch (error) {
      problem.value = errorMessage(error);
    }
  };
  useEffect(() => {
    let isCurrent = true;
    const timer = setTimeout(() => void search(() => isCurrent), found.value === undefined ? 0 : TYPING_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [sought]);
  const tools = (
    <>
      <Search label="Search names and addresses" text={wanted} />
      <select
        aria-label="Show"
        value={kind.value}
        onChange={({ currentTarget }) => (kind.value = currentTarget.value as keyof typeof KINDS)}
      >
        {Object.keys(KINDS).map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <ExportButton words={words} problem={problem} />
    </>
  );
  return (
    <Screen title="Audit" tools={tools}>
      {problem.value !== '' && (
        <p class="problem" role="alert">
          {problem.value}
        </p>
      )}
      {found.value === undefined ? <LoadingIndicator what="the audit log" /> : <Found found={found.value} />}
      {found.value !== undefined && found.value.sinceMs > 0n && (
        <button type="button" onClick={() => void search(() => true, found.value)}>
          Show older
        </button>
      )}
    </Screen>
  );
}

function Found({ found: { lines, silent } }: { readonly found: access.SearchAuditResponse }) {
  return (
    <>
      {silent.length > 0 && <p class="remark">Not everything is here: {silent.join('; ')}.</p>}
      {lines.length === 0 ? (
        <Empty title="Nothing was recorded">
          <p>{wanted.value === '' ? 'What users and administrators do appears here.' : 'Try fewer words.'}</p>
        </Empty>
      ) : (
        <Days lines={lines.map((text) => JSON.parse(text) as AuditLine)} />
      )}
    </>
  );
}

function Days({ lines }: { readonly lines: readonly AuditLine[] }) {
  const days = Map.groupBy(lines, ({ time }) => DAY.format(new Date(time)));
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
  const [actor, deed, subject] = sentenceOf(line);
  const { time, service, instance, kind: name, outcome, details } = line;
  const mood = outcome === 'denied' ? 'partly' : outcome === 'failed' ? 'bad' : undefined;
  const all = { ...details, outcome, kind: name, written: `by ${service} ${instance}` };
  return (
    <details>
      <summary>
        <time dateTime={time}>{TIME.format(new Date(time))}</time>
        <span>
          <b>{actor}</b> {deed} <b>{subject}</b>
        </span>
        <span class="dim">
          {mood === undefined ? hintOf(line) : <State mood={mood}>{hintOf(line) || outcome}</State>}
        </span>
      </summary>
      <dl>
        {Object.entries(all).map(([key, value]) => (
          <div key={key}>
            <dt>{key}</dt>
            <dd>{String(value)}</dd>
          </div>
        ))}
      </dl>
    </details>
  );
}

/** The lines as they were written, one a line, for other programs. */
function ExportButton({ words, problem }: { readonly words: readonly string[]; readonly problem: Signal<string> }) {
  const count = useSignal<number | undefined>(undefined);
  const save = async (): Promise<void> => {
    const lines: string[] = [];
    count.value = 0;
    try {
      for (let before = 0n; lines.length < EXPORTED;) {
        const answer = await searchAudit(words, before, EXPORTED_AT_ONCE);
        lines.push(...answer.lines);
        count.value = lines.length;
        before = answer.sinceMs;
        if (before === 0n) break;
      }
      const link = document.createElement('a');
      link.href = URL.createObjectURL(new Blob([`${lines.join('\n')}\n`], { type: 'application/jsonl' }));
      link.download = `xylem-audit-${new Date().toISOString().slice(0, 10)}.jsonl`;
      link.click();
      URL.revokeObjectURL(link.href);
    } catch (error) {
      problem.value = errorMessage(error);
    }
    count.value = undefined;
  };
  return (
    <button type="button" disabled={count.value !== undefined} onClick={() => void save()}>
      {count.value === undefined ? 'Export' : `${count.value} lines…`}
    </button>
  );
}
