import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { messageOf } from '@xylem/base';
import { path } from '../route.ts';
import { ask } from '../session.ts';
import { Logo } from '../ui/logo.tsx';

/** A browser that comes back so soon keeps no cookie for the app. */
const AT_ONCE_MS = 5_000;
const ENTRANCE = '/.xylem/enter';

/** Leads a signed-in user to the app that the address names: `/open/<host>#<path of the app>`. Apps have the port of this page. */
export function OpenScreen() {
  const problem = useSignal('');
  const host = path.value.slice('/open/'.length);
  useEffect(() => {
    document.title = `${host} · Xylem`;
    open(host, decodeURIComponent(location.hash.slice(1))).catch((error: unknown) => {
      problem.value = messageOf(error);
    });
  }, [host]);
  return (
    <main class="sign-in">
      <section>
        <Logo />
        <h1>{problem.value === '' ? `Opening ${host}…` : `${host} cannot be opened`}</h1>
        <p class="problem" role="alert">
          {problem}
        </p>
        {problem.value !== '' && (
          <p>
            <a href="/">See all sites</a>
          </p>
        )}
      </section>
    </main>
  );
}

async function open(host: string, wanted: string): Promise<void> {
  const key = `opened ${host}`;
  const earlier = Number(sessionStorage.getItem(key));
  if (Date.now() - earlier < AT_ONCE_MS) {
    sessionStorage.removeItem(key);
    throw new Error('Your browser keeps no cookie for this address. Allow cookies for it, then try again.');
  }
  const answer = await ask('POST', '/api/app', JSON.stringify({ host }));
  const { pass } = (await answer.json()) as { readonly pass: string };
  sessionStorage.setItem(key, String(Date.now()));
  const form = document.createElement('form');
  form.method = 'post';
  const port = location.port === '' ? '' : `:${location.port}`;
  form.action = `${location.protocol}//${host}${port}${ENTRANCE}`;
  for (const [name, value] of Object.entries({ pass, path: wanted })) {
    const field = document.createElement('input');
    Object.assign(field, { type: 'hidden', name, value });
    form.append(field);
  }
  document.body.append(form);
  form.submit();
}
