/** The error that names the services and users whom a change of the CA would leave behind. */
import { listFirst } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { ReturnOutcome } from './retired-roots.ts';

/** An agent or root proxy that has not caught up with the CA. */
export interface LaggingService {
  readonly identity: string;
  /** When it was last connected or renewed its certificate, in Unix milliseconds. */
  readonly lastSeenMs: number;
  readonly outcome: ReturnOutcome;
}

export interface LeftBehind {
  /** Services that may be unable to renew after the change are listed first. */
  readonly services: readonly LaggingService[];
  readonly users: readonly string[];
  /** Time by which the certificates of `users` will have expired, or 0 if there are none. */
  readonly usersUntilMs: number;
}

const MAX_LISTED = 10;

const OUTCOMES: Readonly<Record<ReturnOutcome, string>> = {
  follows: 'follows when it returns',
  'unverified-key': 'may be stranded: a restore may have lost its latest key',
  'old-release': 'would be stranded: its release cannot follow a rotation',
  'no-handover': 'would be stranded: no hand-over leads from its root',
};

export function leftBehindError({ services, users, usersUntilMs }: LeftBehind): RegistryRequestError {
  if (services.length === 0) {
    const until = new Date(usersUntilMs).toISOString();
    const remedy = `wait until ${until}, when their certificates have expired, or use --force, which requires them to log in again`;
    return new RegistryRequestError(
      'behind',
      `${countUsers(users)} logged in before this phase of the CA rotation: ${formatList(users)}`,
      remedy,
    );
  }
  const stranded = services.filter(({ outcome }) => outcome !== 'follows').length;
  const cost = stranded === 0 ? 'strands none of them' : `strands ${stranded} of them until they join again`;
  const subject =
    services.length === 1
      ? '1 identity has not renewed its certificate'
      : `${services.length} identities have not renewed their certificates`;
  const detail = `${subject} in this phase of the CA rotation yet: ${formatList(services.map(describeService))}`;
  return new RegistryRequestError(
    'behind',
    users.length === 0 ? detail : `${detail}; ${countUsers(users)} also logged in before this phase`,
    `try again in a minute, because running services renew by themselves; start those that are stopped, remove those that are gone (xylem identities rm IDENTITY), or use --force, which ${cost}`,
  );
}

function countUsers({ length }: readonly string[]): string {
  return length === 1 ? '1 user' : `${length} users`;
}

function describeService({ identity, lastSeenMs, outcome }: LaggingService): string {
  return `${identity} (last seen ${new Date(lastSeenMs).toISOString().slice(0, 19)}Z, ${OUTCOMES[outcome]})`;
}

function formatList(items: readonly string[]): string {
  return `${listFirst(items, MAX_LISTED)}${items.length > MAX_LISTED ? ' (see xylem ca status)' : ''}`;
}
