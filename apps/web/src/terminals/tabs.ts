import { computed, effect, signal } from '@preact/signals';
import { requestFromAllProxies } from '../all-proxies.ts';
import { isLive, proxyNames } from '../live.ts';
import { navigate, path } from '../route.ts';
import { session } from '../session.ts';
import { lastLogin } from './logins.ts';
import type { ShellSummary } from '@xylem/ssh/proxy/terminals/messages';
import { Tab } from './tab.ts';

export const tabs = signal<readonly Tab[]>([]);
/** The active tab. Undefined shows the node picker. */
export const activeTab = signal<Tab | undefined>(undefined);

/** The session in the URL (`/terminals/p1/<id>`), so that a reload reattaches to it. */
const addressed = computed(() => {
  const [, screen, proxy, id] = path.value.split('/');
  return screen === 'terminals' && proxy !== undefined && id !== undefined ? { proxy, id } : undefined;
});

/** Opens a terminal to a target such as `web.berlin:22`. */
export function openTab(address: string, login = lastLogin(address)): void {
  const tab = new Tab(address, login);
  tabs.value = [...tabs.value, tab];
  select(tab);
  void tab.connect();
}

export function select(tab: Tab | undefined): void {
  activeTab.value = tab;
  const place = tab?.place.value;
  navigate(place === undefined ? '/terminals' : `/terminals/${place.proxy}/${place.id}`);
}

export function closeTab(tab: Tab): void {
  tab.close();
  const left = tabs.value.filter((other) => other !== tab);
  const next = left[Math.min(tabs.value.indexOf(tab), left.length - 1)];
  tabs.value = left;
  if (activeTab.value === tab) select(next);
}

/** Finds the sessions that the user left open, before a reload or in another browser. */
async function restoreShells(proxies: string): Promise<void> {
  const responses = await requestFromAllProxies<readonly ShellSummary[]>(proxies, '/api/terminals');
  const known = new Set(tabs.value.map((tab) => tab.place.value?.id));
  const found = responses.flatMap(({ answer = [] }) => answer).filter(({ id }) => !known.has(id));
  const more = found.map((shell) => new Tab(shell.address, shell.login, shell));
  tabs.value = [...tabs.value, ...more];
  const wanted = addressed.value;
  // Select a tab now, so that it is visible when the user opens Terminals.
  activeTab.value ??= wanted === undefined ? more.at(-1) : more.find(({ place }) => place.value?.id === wanted.id);
}

/** Looks for the user's open sessions once per sign-in, as soon as the root proxies are known. */
effect(() => {
  const proxies = proxyNames.value;
  if (session.value && isLive.value && proxies !== '') void restoreShells(proxies);
});

/** Keeps the URL in sync with the active tab once its session has an ID. */
effect(() => {
  const place = activeTab.value?.place.value;
  if (place !== undefined && path.peek() === '/terminals') navigate(`/terminals/${place.proxy}/${place.id}`);
});
