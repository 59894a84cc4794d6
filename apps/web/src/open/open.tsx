import { formatAppUrl, tellApp, trackUser } from '../opened-apps.ts';
import { keepReceipt } from '../receipts.ts';
import { decodeAddressPart, path, screen } from '../route.ts';
import { apiRequest, session } from '../session.ts';
import { Logo } from '../ui/logo.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { appName } from './app-name.ts';

/**
 * Time window for detecting a redirect loop. Two consecutive redirects back to this screen, each within this window,
 * mean that the browser rejected the app's cookie. A single redirect may only mean that the second-factor verification
 * has just expired.
 */
const REDIRECT_LOOP_MS = 5_000;
const DETOUR = 'embedded apps';
const DETOUR_MS = 300_000;
const ENTRANCE = '/.xylem/enter';

/** Whether a share link has led here. Anyone but a member who may open the app goes back to it as a guest. */
export const followsShareLink = screen.value === 'open' && location.search === '?link';

/** Redirects a signed-in user from `/open/<host>#<encoded path>` to that web app. */
export function OpenScreen() {
  const host = path.value.slice('/open/'.length);
  const name = appName.value || 'This app';
  const error = useQuery([host], () => openAsMemberOrGuest(host), ONCE).error.value;
  return (
    <main class="sign-in">
      <section>
        <Logo />
        <h1>{error === undefined ? `Opening ${name}…` : `${name} cannot be opened`}</h1>
        <Problem of={error} isInForm />
        {error !== undefined && (
          <p>
            <a class="button" href="/apps">
              Your apps
            </a>
          </p>
        )}
      </section>
    </main>
  );
}

async function openAsMemberOrGuest(host: string): Promise<void> {
  document.title = `${host} · Xylem`;
  if (!followsShareLink) return open(host);
  const enterAsGuest = (): void => submit(host, { isGuest: 'true', path: decodeURIComponent(location.hash.slice(1)) });
  return session.value?.apps.some((app) => app.host === host) ? open(host).catch(enterAsGuest) : enterAsGuest();
}

/** A sign-in to `host` that first passes through the apps that it embeds, because a picture cannot sign in. */
interface Detour {
  readonly host: string;
  readonly wanted: string;
  /** The embedded apps whose turn has come. An app that fails is not tried again. */
  readonly tried: readonly string[];
  readonly atMs: number;
}

/** Returns the pass with which the user enters an app, and the apps that it embeds. */
export async function fetchPass(host: string): Promise<{ pass: string; embedded?: readonly string[] }> {
  const { user = '', notAfterMs } = session.value ?? {};
  const response = await apiRequest('POST', '/api/app', JSON.stringify({ host }));
  const answer = (await response.json()) as { pass: string; receipt?: string };
  keepReceipt(`${host} ${notAfterMs} ${user}`, user, answer.receipt);
  return answer;
}

async function open(host: string): Promise<void> {
  const { pass, embedded = [] } = await fetchPass(host);
  const stored = JSON.parse(sessionStorage.getItem(DETOUR) ?? 'null') as Detour | null;
  const detour = stored !== null && Date.now() - stored.atMs < DETOUR_MS ? stored : undefined;
  const asked = decodeAddressPart(location.hash.slice(1));
  if (asked === '' && detour?.tried.at(-1) === host) return enter(host, { pass, embedder: detour.host });
  const resumed = detour?.host === host ? detour : undefined;
  const [wanted, tried] = [asked === '' ? (resumed?.wanted ?? asked) : asked, resumed?.tried ?? []];
  const next = embedded.find((each) => !tried.includes(each));
  if (next !== undefined) {
    sessionStorage.setItem(DETOUR, JSON.stringify({ host, wanted, tried: [...tried, next], atMs: Date.now() }));
    // The app's entrance continues with `next` if the browser can reach that, and otherwise returns here.
    return enter(host, { pass, embedder: next, probes: 'true' });
  }
  sessionStorage.removeItem(DETOUR);
  if (!followsShareLink) detectRedirectLoop(host);
  const [target = ''] = wanted.split('#', 1);
  // A root proxy of 0.8 drops the fragment without `hasFragment`.
  await enter(host, { pass, path: target, hasFragment: 'true' }, wanted.slice(target.length));
}

function detectRedirectLoop(host: string): void {
  // A return after another sign-in is no loop, however quickly it comes.
  const key = `opened ${host} ${session.value?.notAfterMs}`;
  const [openedAt = 0, earlierReturns = 0] = (sessionStorage.getItem(key) ?? '').split(' ').map(Number);
  const returns = Date.now() - openedAt < REDIRECT_LOOP_MS ? earlierReturns + 1 : 0;
  if (returns > 1) {
    sessionStorage.removeItem(key);
    throw new Error('Your browser blocks cookies for this address. Allow cookies for it, then try again.');
  }
  sessionStorage.setItem(key, `${Date.now()} ${returns}`);
}

export async function enter(host: string, fields: Readonly<Record<string, string>>, fragment = ''): Promise<void> {
  const { user = '', owner = '' } = session.value ?? {};
  const { userSince, followsOther } = trackUser(host, user);
  if (followsOther) await tellApp(host, { next: owner, entering: 'true' });
  submit(host, { ...fields, userSince, ...(followsOther && { followsOther: 'true' }) }, fragment);
}

export function submit(host: string, fields: Readonly<Record<string, string>>, fragment = ''): void {
  const form = document.createElement('form');
  form.method = 'post';
  form.action = formatAppUrl(host, ENTRANCE) + fragment;
  for (const [name, value] of Object.entries(fields)) {
    const field = document.createElement('input');
    Object.assign(field, { type: 'hidden', name, value });
    form.append(field);
  }
  document.body.append(form);
  // A form cannot replace this history entry, which would open the app again. Back leads to the list of apps instead.
  history.replaceState(undefined, '', '/apps');
  window.addEventListener('pageshow', ({ persisted }) => persisted && location.reload());
  form.submit();
}
