import { useSignal } from '@preact/signals';
import { explain } from '@xylem/base';
import { REPORT_SECTIONS, describeCoverage, describeHistory } from '@xylem/audit/access-report';
import type { AccessReport } from '@xylem/audit/access-report';
import { linkToAccessReport, linkToAudit, navigate, queryString } from '../route.ts';
import type { ReportLinkFilters } from '../route.ts';
import { useAction } from '../ui/action.ts';
import { Field } from '../ui/field.tsx';
import { Icon } from '../ui/icon.tsx';
import { Explanation, Problem } from '../ui/problem.tsx';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';
import { localizeTimes } from '../ui/time.ts';
import { downloadCsv, loadReport, readFilters } from './question.ts';
import { ReportTable, ReportUser } from './table.tsx';
import './access-report.css';

/** Maximum number of users, and of nodes, that the screen lists for each rule. CSV downloads have no such limit. */
const MAX_LISTED = 200;

const FIELDS = [
  ['label', 'Labels', 'Any', 'env=prod'],
  ['target', 'Site or node', 'Any', 'web.berlin'],
  ['user', 'User', 'Any'],
  ['at', 'Day or moment', 'Now', '2026-03-01'],
  ['since', 'Or a period since', 'No period', '90d'],
  ['until', 'Until', 'Now', '2026-03-01'],
] as const;

/** The access report at `/access-report`. The query string holds the filters, so that a report can be linked to. */
export function AccessReportScreen() {
  const search = queryString.value;
  const submissions = useSignal(0);
  const download = useAction();
  const filters = readFilters(new URLSearchParams(search));
  const query = useQuery([search, submissions.value], () => loadReport(filters, MAX_LISTED), ONCE);
  const button = (detail: 'nodes' | 'summary', label: string, title: string) => (
    <button
      type="button"
      title={title}
      disabled={download.isBusy}
      onClick={() => download.run(() => downloadCsv(filters, detail))}
    >
      <Icon name="download" />
      {label}
    </button>
  );
  const submit = (form: HTMLFormElement): void => {
    navigate(linkToAccessReport(readFilters(new FormData(form))));
    submissions.value += 1;
  };
  return (
    <Screen
      title="Access report"
      note="Who can reach what"
      tools={
        <>
          {button('nodes', 'CSV', 'One line for each rule, user and node')}
          {button('summary', 'CSV summary', 'One line for each rule and user')}
        </>
      }
    >
      <FilterForm key={search} filters={filters} onSubmit={submit} />
      <Problem of={download.error} />
      <QueryResult query={query} what="the report">
        {(report) => <Report report={report} filters={filters} />}
      </QueryResult>
    </Screen>
  );
}

interface FilterFormProps {
  readonly filters: ReportLinkFilters;
  readonly onSubmit: (form: HTMLFormElement) => void;
}

function FilterForm({ filters, onSubmit }: FilterFormProps) {
  return (
    <form
      class="filters"
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit(event.currentTarget);
      }}
    >
      {FIELDS.map(([name, label, unset, example]) => (
        <Field
          key={name}
          label={label}
          name={name}
          defaultValue={filters[name] ?? ''}
          placeholder={unset}
          example={example}
        />
      ))}
      <button type="submit" class="main">
        Show report
      </button>
    </form>
  );
}

function Report({ report, filters }: { readonly report: AccessReport; readonly filters: ReportLinkFilters }) {
  const { summary, rows } = report;
  const { label, user } = filters;
  const period = summary.until === '' ? {} : { since: summary.since, until: summary.until };
  const sessions = linkToAudit('sessions', { ...(label && { label }), ...(user && { user }), ...period });
  return (
    <div class="access-report">
      <p class="dim" role="status">
        {localizeTimes(`Access ${describeCoverage(summary)}. ${describeHistory(summary)}`)}{' '}
        <a href={sessions}>See who connected</a>
      </p>
      {summary.notices.map(({ message, explanation: { cause, remedies } = explain(message) }) => (
        <p key={message} class="bad" role="alert">
          <Explanation of={{ cause: localizeTimes(`Warning: ${cause}`), remedies }} />
        </p>
      ))}
      {REPORT_SECTIONS.map(({ kind, title, note, isOptional }) => {
        const own = rows.filter((row) => row.kind === kind);
        if (own.length === 0 && isOptional) return null;
        return (
          <section key={kind}>
            <h2>
              {title} <span class="dim">({note})</span>
            </h2>
            {own.length === 0 ? <p class="dim">None.</p> : <ReportTable label={title} rows={own} />}
          </section>
        );
      })}
      {summary.administrators.length > 0 && (
        <section>
          <h2>
            Administrators <span class="dim">(need a rule too, but can change the policy)</span>
          </h2>
          <ul>
            {summary.administrators.map((each) => (
              <li key={`${each.name} ${each.since}`}>
                <ReportUser user={each} />
              </li>
            ))}
          </ul>
        </section>
      )}
    </div>
  );
}
