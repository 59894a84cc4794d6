import { useSignal } from '@preact/signals';
import { listFirst } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { addressOf } from '../sites/node.tsx';
import { ConfirmButton } from '../ui/confirm.tsx';
import type { Query } from '../ui/query.tsx';
import { reword } from '../ui/reword.ts';
import { State } from '../ui/state.tsx';
import { EditAppDialog, assertStored } from './edit-dialog.tsx';
import { shortenSubject } from './edits.ts';
import type { AppRow } from './list.ts';
import { OpenIdDialog } from './openid-dialog.tsx';
import { ShareDialog } from './share-dialog.tsx';
import { listFindings } from './status.ts';

const MAX_NAMED = 6;

interface RowProps {
  readonly row: AppRow;
  readonly query: Query<readonly AppRow[]>;
  readonly onSaved: (warnings: readonly string[]) => void;
}

export function Row(props: RowProps) {
  const { host, upstream, title, mayOpen, details, access, probe, load, test } = props.row;
  useEffect(() => {
    if (details !== undefined) load();
  }, [load]);
  // Only `access` knows of a rule that keeps every browser out.
  const app = access.value.value?.app ?? details;
  return (
    <tr>
      <th scope="row" class="wrap">
        {title ?? breakAtDots(host)}
        {title !== undefined && <small>{breakAtDots(host)}</small>}
        <small>to {breakAtDots(upstream)}</small>
      </th>

      <td class="wrap" data-heading="Who may open it">
        {app === undefined ? <Public detail="See Published ports" /> : <Audience app={app} access={access} />}
        {app !== undefined && session.value?.isAdmin && <OpenIdButton app={app} query={props.query} />}
      </td>
      <td class="wrap">
        {app !== undefined &&
          listFindings(app, probe.value).map(({ mood, summary, detail }) => (
            <div key={summary}>
              <State mood={mood}>{summary}</State>
              {detail && <small>{reword(detail)}</small>}
            </div>
          ))}
        {app !== undefined && mayOpen && (
          <button type="button" class="quiet" aria-label={`Test: ${host}`} onClick={test}>
            Test now
          </button>
        )}
      </td>

      <td class="row-actions">
        {details !== undefined && session.value?.isAdmin && <Actions app={app ?? details} {...props} />}
        {mayOpen && (
          <a class="button main" href={addressOf(host)} target="_blank" rel="noreferrer" aria-label={`Open ${host}`}>
            Open
          </a>
        )}
      </td>
    </tr>
  );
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

function Audience({ app, access }: { readonly app: admin.App; readonly access: AppRow['access'] }) {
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
        <div class="dim">{reword(access.problem.value) || 'Loading…'}</div>
      ) : (
        <div>{listFirst(users, MAX_NAMED, userCount) || 'No user'}</div>
      )}
      {subjects.length > 0 && <small>Its rule lists {listFirst(subjects.map(shortenSubject), MAX_NAMED)}</small>}
      {keys.length > 0 && <div>Anyone with a key: {listFirst(keys, MAX_NAMED)}</div>}
    </>
  );
}

function OpenIdButton({ app, query }: Pick<RowProps, 'query'> & { readonly app: admin.App }) {
  const isOpen = useSignal(false);
  const label = app.openidClient ? 'OpenID is on' : 'Set up OpenID';
  return (
    <>
      <button
        type="button"
        class="quiet"
        aria-haspopup="dialog"
        aria-label={`${label}: ${app.host}`}
        onClick={() => (isOpen.value = true)}
      >
        {label}
      </button>
      {isOpen.value && <OpenIdDialog app={app} query={query} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

function Actions({ app, query, onSaved }: RowProps & { readonly app: admin.App }) {
  const { host } = app;
  const [isSharing, edited] = [useSignal(false), useSignal<admin.GetAppResponse | undefined>(undefined)];
  const edit = async (): Promise<void> => {
    edited.value = await call(AdminService.getApp, { host });
  };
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
  return (
    <>
      <ConfirmButton
        confirmation={confirmation}
        name={host}
        isQuiet
        act={() => query.change(() => call(AdminService.removeApp, { host }).then(assertStored))}
      />
      <button
        type="button"
        aria-haspopup="dialog"
        aria-label={`Edit: ${host}`}
        onClick={() => void query.reportErrors(edit)}
      >
        Edit
      </button>
      <button
        type="button"
        aria-haspopup="dialog"
        aria-label={`Share: ${host}`}
        onClick={() => (isSharing.value = true)}
      >
        Share
      </button>
      {edited.value && (
        <EditAppDialog current={edited.value} onSaved={onSaved} onClose={() => (edited.value = undefined)} />
      )}
      {isSharing.value && <ShareDialog app={app} query={query} onClose={() => (isSharing.value = false)} />}
    </>
  );
}
