import { reportUnconfirmedChange } from '@xylem/base';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { sendChange } from '../changes.ts';
import { apiRequest } from '../session.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import { formatDateTime } from '../ui/time.ts';

interface Login {
  /** The time of issue, which also identifies the login. */
  readonly issuedAtMs: number;
  readonly by: string;
  readonly address: string;
  readonly client: string;
}

interface Logins {
  /** The `issuedAtMs` of this browser's login. */
  readonly current: number;
  readonly logins: readonly Login[];
}

async function fetchLogins(): Promise<Logins> {
  return (await apiRequest('POST', '/api/logins', '{}')).json() as Promise<Logins>;
}

async function endLogin(issuedAtMs: number): Promise<void> {
  reportUnconfirmedChange(await (await sendChange('/api/logins', JSON.stringify({ end: issuedAtMs }))).json());
}

/** Lists the user's active logins, from browsers and from the CLI. */
export function LoginsCard() {
  return (
    <QueryResult query={useQuery([], fetchLogins)} what="where you are signed in">
      {({ current, logins: all }) => (
        <section class="card" aria-labelledby="logins">
          <header>
            <h2 id="logins">Signed in</h2>
          </header>
          <ul class="rows">
            {all.map((login) => (
              <LoginRow key={login.issuedAtMs} login={login} isCurrent={login.issuedAtMs === current} />
            ))}
          </ul>
        </section>
      )}
    </QueryResult>
  );
}

function LoginRow({ login, isCurrent }: { readonly login: Login; readonly isCurrent: boolean }) {
  const { issuedAtMs, by, address, client } = login;
  const name = client === '' ? 'xylem' : client;
  return (
    <li>
      <b>{name}</b>
      <span class="ports">
        by {by} from {address}, {formatDateTime(issuedAtMs)}
      </span>
      {isCurrent ? (
        <span class="dim">This browser</span>
      ) : (
        <ConfirmButton
          confirmation={{
            title: `End the login of ${name}?`,
            verb: 'End',
            consequences: [
              `The device that signed in from ${address} is signed out, and its open connections are closed.`,
            ],
          }}
          name={`${name} from ${address}`}
          act={() => endLogin(issuedAtMs)}
        />
      )}
    </li>
  );
}
