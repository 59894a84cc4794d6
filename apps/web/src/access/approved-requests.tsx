import { linkToRequest } from '../route.ts';
import { accessSummary } from './summary.ts';

/** Shows when each of the user's approved requests expires, so that temporary access does not look permanent. */
export function ApprovedRequests() {
  return (
    <>
      {accessSummary.value.approved.map(({ id, target, expiresAt }) => (
        <p key={id} class="remark wrapping">
          <span>
            Your access to <b>{target}</b> ends{' '}
            {new Date(expiresAt).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' })}.
          </span>
          <a class="button" href={linkToRequest(id)}>
            View or extend
          </a>
        </p>
      ))}
    </>
  );
}
