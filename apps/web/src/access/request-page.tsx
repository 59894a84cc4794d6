import { linkToAudit, linkToRequest, linkToUser } from '../route.ts';
import { mayAudit } from '../session.ts';
import { Facts } from '../ui/facts.tsx';
import { Explanation } from '../ui/problem.tsx';
import { QueryResult } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';
import { State } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';
import { RequestActions } from './request-actions.tsx';
import { MOODS, describeDuration, describeNodes, describeStatus } from './request.ts';
import type { Request } from './request.ts';
import { useRequests } from './use-requests.ts';

/** Shows the details of an access request. Chat messages and the audit log link here. */
export function RequestPage({ id }: { readonly id: string }) {
  const query = useRequests(id);
  const [request] = query.value.value?.requests ?? [];
  // Audit events are kept longer than access requests, so show the audit links even if the request is not found.
  const tools = (
    <>
      {mayAudit() && <a class="button" href={linkToAudit('sessions', { request: id })} children="Sessions" />}
      {mayAudit() && <a class="button" href={linkToAudit('events', { request: id })} children="Events" />}
      {request && <RequestActions request={request} />}
    </>
  );
  return (
    <Screen title={`Request ${id}`} note={<a href="/access">All requests</a>} tools={tools}>
      <QueryResult query={query} what="the request">
        {() => request && <RequestFacts request={request} />}
      </QueryResult>
    </Screen>
  );
}

function RequestFacts({ request }: { readonly request: Request }) {
  const { user, status, coverage, extends: extended } = request;
  const facts = [
    ['Status', <State mood={MOODS[status] ?? 'none'}>{status}</State>],
    ['Warning', request.warning && <Explanation of={request.warning} />],
    ['User', mayAudit() ? <a href={linkToUser(user)}>{user}</a> : user],
    ['Access to', describeNodes(request)],
    ['Duration', describeDuration(request)],
    ['Extends', extended && <a href={linkToRequest(extended)}>Request {extended}</a>],
    ['Reason', request.reason],
    ['Rule', request.rule],
    ['Nodes and ports', request.grants.join(', ')],
    ['SSH accounts', coverage?.accounts.join(', ')],
    ['Kubernetes groups', coverage?.kubernetesGroups.join(', ')],
    ['Database roles', coverage?.databaseRoles?.join(', ')],
    ['Open sessions', status === 'approved' && coverage?.databaseRoles?.length ? 'Reconnect to use the roles' : ''],
    ['Second factor', coverage?.mfa && `Within ${coverage.mfa}`],
    ['Requested', formatDateTime(request.requestedAt)],
    status === 'pending'
      ? (['Approvers', request.approvers.join(', ')] as const)
      : (['Decision', describeStatus(request)] as const),
    ['Approved by', status === 'revoked' && request.decidedBy],
    ['Comment', request.comment],
  ] as const;
  return <Facts facts={facts} />;
}
