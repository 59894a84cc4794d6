import { useQuery } from '../ui/query.tsx';
import type { Query } from '../ui/query.tsx';
import type { RequestList } from './request.ts';
import { postAccessCommand } from './summary.ts';

const REFRESH_MS = 3_000;

/** Polls the access request with the given ID, or all requests if `id` is omitted. */
export function useRequests(id?: string): Query<RequestList> {
  const command = id === undefined ? { action: 'list' } : { action: 'show', id };
  return useQuery([id], () => postAccessCommand<RequestList>(command), REFRESH_MS);
}
