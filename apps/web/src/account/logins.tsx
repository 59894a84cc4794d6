import { Answer, Shown } from '../administration/answer.tsx';
import { ask } from '../session.ts';
import { ConfirmButton } from '../ui/confirm.tsx';

interface Login {
  /** Names it. */
  readonly issuedAtMs: number;
  readonly by: string;
  readonly address: string;
  readonly client: string;
}

interface Logins {
  /** The one of this browser. */
  readonly current: number;
  readonly logins: readonly Login[];
}

const logins = new Answer(() => change({}));

async function change(wanted: object): Promise<Logins> {
  return (await ask('POST', '/api/logins', JSON.stringify(wanted))).json() as Promise<Logins>;
}

/** Where the user is signed in: browsers, and machines with `xylem`. */
export function LoginsCard() {
  return (
    <Shown answer={logins} what="where you are signed in">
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
    </Shown>
  );
}

function LoginRow({ login, isCurrent }: { readonly login: Login; readonly isCurrent: boolean }) {
  const { issuedAtMs, by, address, client } = login;
  const name = client === '' ? 'xylem' : client;
  const end = (): Promise<void> => logins.change(() => change({ end: issuedAtMs }));
  return (
    <li>
      <b>{name}</b>
      <span class="ports">
        by {by} from {address}, {dateOf(issuedAtMs)}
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

export function dateOf(ms: number): string {
  return new Date(ms).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' });
}
