import { batch, effect, signal } from '@preact/signals';
import { requestFromAllProxies } from '../all-proxies.ts';
import { isLive, proxyNames } from '../live.ts';
import { navigate, replaceAddress, segments } from '../route.ts';
import { session } from '../session.ts';
import { lastLogin } from './logins.ts';
import type { ShellSummary } from '@xylem/ssh/proxy/terminals/messages';
import type { Tab } from './tab.ts';

export const tabs = signal<readonly Tab[]>([]);
/** The active tab. Undefined shows the node picker. */
export const activeTab = signal<Tab | undefined>(undefined);

/** Opens a terminal to a target such as `web.berlin:22`. */
export async function openTab(address: string, login = lastLogin(address)): Promise<void> {
  // Without the code, the Terminals screen cannot load either, and it says why.
  const code = await import('./tab.ts').catch(() => undefined);
  if (code === undefined) return navigate('/terminals');
  const tab = new code.Tab(address, login);
  tabs.value = [...tabs.value, tab];
  select(tab);
  void tab.connect();
}

export function select(tab: Tab | undefined): void {
  batch(() => {
    activeTab.value = tab;
    navigate(linkToTab(tab));
  });
}

function linkToTab(tab: Tab | undefined): string {
  const place = tab?.place.value;
  return place === undefined ? '/terminals' : `/terminals/${place.proxy}/${place.id}`;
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
  const shells = responses.flatMap(({ answer = [] }) => answer);
  if (shells.length === 0) return;
  const code = await import('./tab.ts');
  const known = new Set(tabs.value.map((tab) => tab.place.value?.id));
  const more = shells
    .filter(({ id }) => !known.has(id))
    .map((shell) => new code.Tab(shell.address, shell.login, shell));
  // Select a tab now, so that it is visible when the user opens Terminals. A shell that the address names comes first.
  if (segments.value[0] !== 'terminals' || segments.value[2] === undefined) activeTab.value ??= more.at(-1);
  tabs.value = [...tabs.value, ...more];
}

/** Looks for the user's open sessions once per sign-in, as soon as the root proxies are known. */
effect(() => {
  const proxies = proxyNames.value;
  if (session.value && isLive.value && proxies !== '') void restoreShells(proxies);
});

/** The ID of the session that the address and the screen last agreed on. */
let shownId: string | undefined;

/** Shows the session that a new address names, as after Back or a reload. Otherwise the address follows the tab. */
effect(() => {
  const [screen, , id] = segments.value;
  if (screen !== 'terminals') return;
  if (id !== undefined && id !== shownId) activeTab.value = tabs.value.find(({ place }) => place.value?.id === id);
  shownId = activeTab.value?.place.value?.id;
  if (activeTab.value !== undefined) replaceAddress(linkToTab(activeTab.value));
});
