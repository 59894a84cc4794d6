import { linkToRequest, navigate, path } from '../route.ts';
import { QueryResult } from '../ui/query.tsx';
import { Empty, Screen } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import { RequestActions } from './request-actions.tsx';
import { RequestDialog } from './request-dialog.tsx';
import { RequestPage } from './request-page.tsx';
import { MOODS, describeDuration, describeStatus } from './request.ts';
import type { Request, RequestList } from './request.ts';
import { useRequests } from './use-requests.ts';
import './access.css';

const SECTIONS: readonly (readonly [title: string, statuses: readonly string[]])[] = [
  ['Pending', ['pending']],
  ['Active', ['approved', 'suspended']],
  ['Closed', ['denied', 'revoked', 'expired']],
];

/**
 * `/access` lists the access requests, `/access/<node>.<site>` also opens the request form, and `/access/requests/<id>`
 * shows a single request.
 */
export function AccessScreen() {
  const [, , target, id] = path.value.split('/');
  if (target !== 'requests') return <RequestsScreen target={target} />;
  return id ? <RequestPage key={id} id={id} /> : <RequestsScreen target={undefined} />;
}

function RequestsScreen({ target }: { readonly target: string | undefined }) {
  const query = useRequests();
  return (
    <Screen
      title="Requests"
      note="For temporary access"
      tools={<a class="button" href="/access/" children="Request access" />}
    >
      <QueryResult query={query} what="access requests">
        {(list) => <Sections list={list} />}
      </QueryResult>
      {target !== undefined && <RequestDialog target={target} onClose={() => navigate('/access')} />}
    </Screen>
  );
}

function Sections({ list }: { readonly list: RequestList }) {
  if (list.requests.length === 0) {
    return (
      <Empty title="No access requests">
        <p>Your requests appear here, along with those that you can approve.</p>
      </Empty>
    );
  }
  return (
    <>
      {SECTIONS.map(([title, statuses]) => {
        const requests = list.requests.filter(({ status }) => statuses.includes(status));
        return (
          requests.length > 0 && (
            <section key={title} class="card" aria-label={title}>
              <header>
                <h2>{title}</h2>
              </header>
              <ul class="access-requests">
                {requests.map((request) => (
                  <li key={request.id}>
                    <Summary request={request} />
                    <RequestActions request={request} />
                  </li>
                ))}
              </ul>
            </section>
          )
        );
      })}
      {list.omitted > 0 && <p class="more">{list.omitted} older requests are not shown.</p>}
    </>
  );
}

function Summary({ request }: { readonly request: Request }) {
  const { id, user, target, status, reason, comment, privileges } = request;
  return (
    <div>
      <p>
        <b>{user}</b>:{' '}
        <a href={linkToRequest(id)}>
          <b>{target}</b>
        </a>{' '}
        {privileges.length > 0 && `as ${privileges.join(', ')} `}
        for {describeDuration(request)}
        <State mood={MOODS[status] ?? 'none'}>{status}</State>
      </p>
      <p>{reason}</p>
      <p class="dim">
        {describeStatus(request)}
        {comment !== '' && `: ${comment}`}
      </p>
    </div>
  );
}
