import { reportUnconfirmedChange } from '@xylem/base';
import { Query, QueryResult } from '../ui/query.tsx';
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

export const ownLogins = new Query(() => change({}));

async function change(wanted: object): Promise<Logins> {
  const [path, body] = ['/api/logins', JSON.stringify(wanted)];
  return (await (body === '{}' ? apiRequest('POST', path, body) : sendChange(path, body)))
    .json()
    .then(reportUnconfirmedChange) as Promise<Logins>;
}

/** Lists the user's active logins, from browsers and from the CLI. */
export function LoginsCard() {
  return (
    <QueryResult query={ownLogins} what="where you are signed in">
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
  const end = (): Promise<void> => ownLogins.change(() => change({ end: issuedAtMs }));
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
          act={end}
        />
      )}
    </li>
  );
}
