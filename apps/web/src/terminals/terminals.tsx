import { useSignalEffect, useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { formatHost } from '../files/location.ts';
import { sites } from '../live.ts';
import { linkToRequest } from '../route.ts';
import { formatCount, listSshPorts } from '../sites/sites.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { Icon } from '../ui/icon.tsx';
import { Empty, LoadingIndicator } from '../ui/screen.tsx';
import { AccountMenu } from './account-menu.tsx';
import { ChallengeForm } from './challenge-form.tsx';
import { KeyBar } from './key-bar.tsx';
import { LoginForm } from './login-form.tsx';
import { isScreenReaderMode, toggleScreenReaderMode } from './screen-reader.ts';
import type { Tab } from './tab.ts';
import { closeTab, activeTab, openTab, select, tabs } from './tabs.ts';
import { Copyable } from '../ui/copy.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Explanation } from '../ui/problem.tsx';
import { Search } from '../ui/search.tsx';
import { localizeTimes } from '../ui/time.ts';
import '@xterm/xterm/css/xterm.css';

const MAX_CHOICES = 60;

export function TerminalsScreen() {
  const shown = activeTab.value;
  useSignalEffect(() => {
    const name = activeTab.value === undefined ? 'Terminals' : activeTab.value.title.value || activeTab.value.address;
    document.title = `${name} · Xylem`;
  });
  return (
    <main id="main" tabIndex={-1} class="terminals">
      <h1 class="unseen">Terminals</h1>
      <button type="button" class="skip" aria-pressed={isScreenReaderMode()} onClick={toggleScreenReaderMode}>
        Screen reader mode
      </button>
      <header class="bar">
        <ul class="tabs" aria-label="Open terminals">
          {tabs.value.map((tab) => (
            <TabHead key={tab} tab={tab} isShown={tab === shown} />
          ))}
          <li>
            <button
              type="button"
              class="quiet square"
              aria-current={shown === undefined}
              aria-label="New terminal"
              onClick={() => select(undefined)}
            >
              <Icon name="plus" />
            </button>
          </li>
        </ul>
        {shown !== undefined && <Status key={shown} tab={shown} />}
      </header>
      {shown === undefined ? <Chooser /> : <Panel key={shown} tab={shown} />}
    </main>
  );
}

function TabHead({ tab, isShown }: { readonly tab: Tab; readonly isShown: boolean }) {
  const host = formatHost(tab.address);
  return (
    <li class={`tab ${isShown ? (isText(tab) ? 'shown dark' : 'shown') : ''}`}>
      <button type="button" aria-current={isShown} title={tab.title.value || host} onClick={() => select(tab)}>
        {tab.login === '' ? host : `${tab.login}@${host}`}
      </button>
      <button
        type="button"
        class="quiet"
        aria-label={`Close ${host}`}
        onClick={() => void closeAfterConfirming(tab, host)}
      >
        <Icon name="close" />
      </button>
    </li>
  );
}

async function closeAfterConfirming(tab: Tab, host: string): Promise<void> {
  const isRunning = ['open', 'lost'].includes(tab.phase.value.kind);
  const consequences = ['This terminates the shell and its foreground processes.'];
  if (isRunning && !(await askToConfirm({ title: `Close the terminal on ${host}?`, verb: 'End shell', consequences })))
    return;
  closeTab(tab);
}

/** Reports whether the tab shows terminal output rather than a prompt. */
function isText(tab: Tab): boolean {
  return ['open', 'lost', 'ended'].includes(tab.phase.value.kind);
}

/** Lists the SSH servers that can be reached now. */
function Chooser() {
  const search = useSignal('');
  if (sites.value === undefined) return <LoadingIndicator what="nodes" />;
  const hosts = sites.value
    .filter(({ absence }) => absence === undefined)
    .flatMap((site) =>
      site.nodes.flatMap((node) => listSshPorts(node).map((port) => `${node.name}.${site.name}:${port}`)),
    );
  const words = search.value.toLowerCase().split(/\s+/);
  const found = hosts.filter((host) => words.every((word) => host.includes(word)));
  if (hosts.length === 0) {
    return (
      <Empty title="No node that offers SSH is online">
        <a class="button" href="/">
          Go to Sites
        </a>
      </Empty>
    );
  }
  return (
    <section class="chooser">
      <h2>Open a terminal on</h2>
      <Search label="Search nodes" text={search} />
      {found.slice(0, MAX_CHOICES).map((host) => (
        <button key={host} type="button" onClick={() => void openTab(host)}>
          <Icon name="terminal" />
          {formatHost(host)}
        </button>
      ))}
      <p class="more" role="status">
        {found.length > MAX_CHOICES &&
          `Showing ${MAX_CHOICES} of ${formatCount(found.length, 'node')}. Search for the others.`}
        {found.length === 0 && 'No online node matches.'}
      </p>
    </section>
  );
}

function Panel({ tab }: { readonly tab: Tab }) {
  const phase = tab.phase.value;
  useEffect(() => {
    // Attach to a recovered session as soon as its tab is shown.
    if (phase.kind === 'moved' && tab.isFound) void tab.resume();
  }, []);
  switch (phase.kind) {
    case 'asking':
      return (
        <LoginForm
          address={tab.address}
          login={tab.login}
          problem={phase.problem}
          banner={phase.banner}
          onLogin={(login, proof) => void tab.connect(login, proof)}
        />
      );
    case 'challenge':
      return <ChallengeForm {...phase} address={tab.address} onAnswer={(answers) => tab.answer(answers)} />;
    case 'connecting':
      return <Notice>Connecting to {tab.address}…</Notice>;
    case 'moved':
      return (
        <Notice>
          This shell is open in another window.
          <button type="button" onClick={() => void tab.resume()}>
            Continue here
          </button>
        </Notice>
      );
    case 'lost':
    case 'open':
    case 'ended':
      return (
        <>
          <Text tab={tab} note={describePhase(phase)} />
          {tab.view !== undefined && <KeyBar view={tab.view} />}
        </>
      );
  }
}

function describePhase(phase: Tab['phase']['value']): unknown {
  if (phase.kind === 'lost')
    return 'Connection lost. The shell keeps running unless its root proxy has stopped. Reconnecting…';
  return phase.kind === 'ended' ? (phase.explanation ?? localizeTimes(phase.detail)) : '';
}

function Notice({ children }: { readonly children: preact.ComponentChildren }) {
  return (
    <div class="notice" role="status">
      {children}
    </div>
  );
}

function Text({ tab, note }: { readonly tab: Tab; readonly note: unknown }) {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (element.current !== null) tab.attach(element.current);
  }, [tab]);
  return (
    <div class="text">
      <div ref={element} class="cells" />
      {tab.phase.value.kind === 'open' && <ExpiryWarning tab={tab} />}
      {note !== '' && (
        <p class="note" role="status">
          <Explanation of={note} />
          {tab.phase.value.kind === 'ended' && (
            <button type="button" onClick={() => tab.again()}>
              Open again
            </button>
          )}
        </p>
      )}
    </div>
  );
}

function ExpiryWarning({ tab }: { readonly tab: Tab }) {
  const end = tab.expiring.value;
  if (end === undefined) return null;
  return (
    <p class="note" role="alert">
      Your access ends at {new Date(end.untilMs).toLocaleTimeString([], { timeStyle: 'short' })}, and this shell closes
      then.
      {end.request !== undefined && <a class="button" href={linkToRequest(end.request)} children="Extend" />}
      <button type="button" onClick={() => (tab.expiring.value = undefined)}>
        Dismiss
      </button>
    </p>
  );
}

/** Shows the latency and the viewers of a session. */
function Status({ tab }: { readonly tab: Tab }) {
  const isOpen = useSignal(false);
  const place = tab.place.value;
  if (tab.phase.value.kind !== 'open' || place === undefined) return null;
  const { delay, sharing } = tab;
  const { code, watchers } = sharing.value;
  const share = (): void => {
    if (code === '') tab.share(true);
    isOpen.value = true;
  };
  const stop = (): void => {
    tab.share(false);
    isOpen.value = false;
  };
  const label = watchers.length > 0 ? `${watchers.join(', ')} watching` : code === '' ? 'Share' : 'Shared';
  return (
    <div class="status">
      {place.isRecorded && <span title="The policy requires session recording on this node">Recorded</span>}
      {delay.value !== undefined && (
        <p title="Round-trip time of each hop: to the root proxy, the agent and the node">
          {delay.value.legs.map(({ to, ms }, index) => (
            <>
              {index > 0 && <i> › </i>}
              {`${to} ${Math.round(ms)} ms`}
            </>
          ))}
        </p>
      )}
      <AccountMenu login={tab.login} logins={place.logins} onChoose={(login) => void openTab(tab.address, login)} />
      <button type="button" class="quiet" onClick={share}>
        {label}
      </button>
      {isOpen.value && (
        <Dialog title="Share this terminal" onClose={() => (isOpen.value = false)}>
          <p class="dim">
            Users with this link see the shell as you do, if the policy lets them reach the node. They cannot type.
          </p>
          {code !== '' && <Copyable label="the link" text={`${location.origin}/watch/${place.proxy}/${code}`} />}
          <footer class="choice">
            <p role="status">{watchers.length === 0 ? 'No viewers.' : `${watchers.join(', ')} watching`}</p>
            <button type="button" onClick={stop}>
              Stop sharing
            </button>
          </footer>
        </Dialog>
      )}
    </div>
  );
}
