import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage, listFirst } from '@xylem/base';
import { isWildcard } from '@xylem/policy/wildcards';
import { describeAppTraffic } from '@xylem/status/app-traffic';
import type { access as wire } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { call } from '../calls.ts';
import { apiRequest, session } from '../session.ts';
import { addressOf } from '../sites/node.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import { openModal } from '../ui/modal.ts';
import { Explanation } from '../ui/problem.tsx';
import { useQuery } from '../ui/query.tsx';
import type { Query } from '../ui/query.tsx';
import { State } from '../ui/state.tsx';
import { shortenSubject } from './edits.ts';
import type { AppRow } from './list.ts';
import { OpenIdDialog } from './openid-dialog.tsx';
import { ShareDialog } from './share-dialog.tsx';
import { listFindings } from './status.ts';
import type { Probe } from './status.ts';

const MAX_NAMED = 6;

interface RowProps {
  readonly row: AppRow;
  readonly traffic: Query<wire.GetAppTrafficResponse>;
  /** The app that this user has just saved. Its row tests it once. */
  readonly untested: Signal<string | undefined>;
  readonly onEdit: () => void;
}

export function Row({ row: { host, upstream, title, mayOpen, details }, traffic, untested, onEdit }: RowProps) {
  const access = useQuery([host, details === undefined], async () => details && call(AdminService.getApp, { host }));
  // Only `access` knows of a rule that keeps every browser out.
  const restricted = access.value.value?.app;
  const { upstreamProblem = '', failingRoute } = (restricted?.upstream === upstream ? restricted : details) ?? {};
  const app = details && { ...details, upstreamProblem, failingRoute };
  return (
    <tr>
      <th scope="row" class="wrap">
        {title ?? breakAtDots(host)}
        {title !== undefined && <small>{breakAtDots(host)}</small>}
        <small>to {breakAtDots(upstream)}</small>
        {app?.routes.map((route) => (
          <small key={route.path}>
            {route.path} to {breakAtDots(route.upstream)}
          </small>
        ))}
      </th>

      <td class="wrap" data-heading="Who may open it">
        {app === undefined ? <Public detail="See Published ports" /> : <Audience app={app} access={access} />}
      </td>
      <td class="wrap">
        {app && (
          <Status
            key={JSON.stringify([upstream, app.options, app.routes.map((route) => route.upstream)])}
            app={app}
            mayOpen={mayOpen}
            untested={untested}
          />
        )}
      </td>
      <td class="wrap" data-heading="Last 15 minutes">
        <Traffic host={host} traffic={traffic} />
      </td>

      <td class="row-actions">
        {app && session.value?.isAdmin && <Actions app={app} onEdit={onEdit} />}
        {mayOpen && !isWildcard(host) && (
          <a class="button main" href={addressOf(host)} target="_blank" rel="noreferrer" aria-label={`Open ${host}`}>
            Open
          </a>
        )}
      </td>
    </tr>
  );
}

function Status({ app, mayOpen, untested }: { app: admin.App; mayOpen: boolean } & Pick<RowProps, 'untested'>) {
  const probe = useSignal<Probe | 'pending' | undefined>(undefined);
  const test = async (): Promise<void> => {
    if (probe.value === 'pending') return;
    probe.value = 'pending';
    probe.value = await requestProbe(app.host).catch((error: unknown) => ({
      status: 0,
      outcome: 'denied',
      text: errorMessage(error),
    }));
  };
  useEffect(() => {
    if (untested.value !== app.host || !mayOpen) return;
    untested.value = undefined;
    void test();
  }, [untested.value, mayOpen]);
  return (
    <>
      {listFindings(app, probe.value).map(({ mood, summary, detail }) => (
        <div key={summary}>
          <State mood={mood}>{summary}</State>
          {detail && (
            <small>
              <Explanation of={detail} />
            </small>
          )}
        </div>
      ))}
      {mayOpen && (
        <button type="button" class="quiet" aria-label={`Test now: ${app.host}`} onClick={() => void test()}>
          Test now
        </button>
      )}
    </>
  );
}

function Traffic({ host, traffic }: { readonly host: string } & Pick<RowProps, 'traffic'>) {
  const apps = traffic.value.value?.apps;
  // Figures that could not be refreshed are no longer those of the last minutes.
  if (traffic.error.value !== undefined) return <div class="dim">Not available</div>;
  if (apps === undefined) return <div class="dim">Loading…</div>;
  const own = apps.find(({ app }) => app === host);
  const [counts, latency] = describeAppTraffic(own);
  return (
    <>
      <div class={own === undefined ? 'dim' : undefined}>{counts}</div>
      {latency?.split(', ').map((figure) => (
        <small key={figure}>{figure}</small>
      ))}
    </>
  );
}

/** Requests the app's front page. The request is the user's own, and is audited as a session. */
async function requestProbe(host: string): Promise<Probe> {
  return (await (await apiRequest('POST', '/api/probe-app', JSON.stringify({ host }))).json()) as Probe;
}

/** Lets a long host name wrap between its labels. */
function breakAtDots(text: string) {
  return text.split(/(?=\.)/).map((part) => [part, <wbr key={part} />]);
}

function Public({ detail }: { readonly detail: string }) {
  return (
    <div>
      <State mood="partly">Public: anyone, without a sign-in</State>
      <small>{detail}</small>
    </div>
  );
}

function describePublicEntry({ sources, isValid, user }: admin.AppKey): string {
  const from = sources.length === 0 ? 'From the whole internet' : `Only from ${sources.join(', ')}`;
  return isValid ? from : `${from}; suspended while the policy does not let ${user} share the app`;
}

function Audience({
  app,
  access,
}: {
  readonly app: admin.App;
  readonly access: Query<admin.GetAppResponse | undefined>;
}) {
  const { users = [], userCount, subjects = [] } = access.value.value ?? {};
  const keys = app.keys.filter(({ isValid, isPublic }) => isValid && !isPublic).map(({ name }) => name);
  return (
    <>
      {app.keys
        .filter(({ isPublic }) => isPublic)
        .map((entry) => (
          <Public key={entry.user} detail={describePublicEntry(entry)} />
        ))}
      {userCount === undefined ? (
        <div class="dim">{access.error.value === undefined ? 'Loading…' : <Explanation of={access.error.value} />}</div>
      ) : (
        <div>{listFirst(users, MAX_NAMED, userCount) || 'No user'}</div>
      )}
      {subjects.length > 0 && <small>Its rule lists {listFirst(subjects.map(shortenSubject), MAX_NAMED)}</small>}
      {keys.length > 0 && <div>Anyone with a key: {listFirst(keys, MAX_NAMED)}</div>}
    </>
  );
}

function Actions({ app, onEdit }: Pick<RowProps, 'onEdit'> & { readonly app: admin.App }) {
  const { host } = app;
  const keys = app.keys.flatMap(({ name, isValid, isPublic }) => (isValid && !isPublic ? name : [])).join(', ');
  const confirmation = {
    title: `Remove ${host}?`,
    consequences: [
      'Nobody can open it under this name any more.',
      ...(keys ? [`Its keys are revoked: ${keys}.`] : []),
      ...(app.openidClient ? ['Its OpenID client is removed.'] : []),
      ...(app.options.some(({ name }) => name === 'exclusive')
        ? [
            'Other apps on its port keep that port closed. If there are none, the port opens to administrators whom a rule allows.',
          ]
        : []),
    ],
    verb: 'Remove',
  };
  const buttons = [
    [
      app.openidClient ? 'OpenID is on' : 'Set up OpenID',
      () => openModal((done) => <OpenIdDialog host={host} onClose={() => done()} />),
    ],
    ['Edit', onEdit],
    ['Share', () => openModal((done) => <ShareDialog host={host} onClose={() => done()} />)],
  ] as const;
  return (
    <>
      <ConfirmButton confirmation={confirmation} name={host} isQuiet act={() => removeApp(host)} />
      {buttons
        .filter(([label]) => label === 'Edit' || !isWildcard(host))
        .map(([label, open], index) => (
          <button
            key={index}
            type="button"
            aria-haspopup="dialog"
            aria-label={`${label}: ${host}`}
            onClick={() => void open()}
          >
            {label}
          </button>
        ))}
    </>
  );
}

async function removeApp(host: string): Promise<void> {
  const { change } = await call(AdminService.removeApp, { host });
  if (change?.managedBy)
    throw new Error(
      `The policy is managed in files (owner: ${change.managedBy}). Remove the app in those files, and run xylem apply.`,
    );
}
