import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { accessSummary } from './access/summary.ts';
import { UploadStatus } from './files/upload-status.tsx';
import { isLive } from './live.ts';
import { OpenScreen } from './open/open.tsx';
import { followLink, screen } from './route.ts';
import { signInError, RequestFailedError, loadSession, session, signOut } from './session.ts';
import type { WebSession } from './session.ts';
import { SignInScreen } from './sign-in/sign-in.tsx';
import { OfflineBadge } from './sites/badge.tsx';
import { SitesScreen } from './sites/screen.tsx';
import { tabs } from './terminals/tabs.ts';
import { TerminalsScreen } from './terminals/terminals.tsx';
import { Icon } from './ui/icon.tsx';
import type { IconName } from './ui/icon.tsx';
import { LazyScreen } from './ui/lazy-screen.tsx';
import { Logo } from './ui/logo.tsx';

const SIGNED_OUT = 401;

/** Whether the page approves a login on another machine, possibly after returning from single sign-on. */
const isDeviceApproval =
  screen.value === 'device' || `device:${new URLSearchParams(location.search).get('state')}` in sessionStorage;

async function enter(): Promise<void> {
  // Read the address first, because loadSession removes a sign-in link from it.
  const wasLink = location.hash.startsWith('#link=');
  try {
    await loadSession();
  } catch (error) {
    const isUsual = error instanceof RequestFailedError && error.status === SIGNED_OUT;
    signInError.value = error instanceof Error && (!isUsual || wasLink) ? error.message : '';
    session.value ??= null;
  }
}

export function App() {
  useEffect(() => {
    document.addEventListener('click', followLink);
    if (!isDeviceApproval) void enter();
  }, []);
  if (isDeviceApproval) return <LazyScreen load={loadDevice} />;
  if (screen.value === 'approve') return <LazyScreen load={loadApproval} />;
  if (screen.value === 'invite') return <LazyScreen load={loadInvitation} />;
  // Render nothing during the session request, so that the layout does not flash before the sign-in screen.
  if (session.value === undefined) return null;
  if (session.value === null) return <SignInScreen />;
  if (screen.value === 'open') return <OpenScreen />;
  return (
    <div class="frame">
      <a class="skip" href="#main">
        Skip to content
      </a>
      <Navigation session={session.value} />
      <CurrentScreen />
      <UploadStatus />
    </div>
  );
}

const loadAdministration = async () => (await import('./lazy-screens.ts')).AdministrationScreen;
const loadAccount = async () => (await import('./lazy-screens.ts')).AccountScreen;
const loadApproval = async () => (await import('./lazy-screens.ts')).ApprovalScreen;
const loadDevice = async () => (await import('./lazy-screens.ts')).DeviceScreen;
const loadSshCode = async () => (await import('./lazy-screens.ts')).SshCodeScreen;
const loadInvitation = async () => (await import('./lazy-screens.ts')).InvitationScreen;
const loadAccess = async () => (await import('./lazy-screens.ts')).AccessScreen;
const loadConnections = async () => (await import('./lazy-screens.ts')).ConnectionsScreen;
const loadFiles = async () => (await import('./lazy-screens.ts')).FilesScreen;
const loadRecordings = async () => (await import('./lazy-screens.ts')).RecordingsScreen;
const loadMachine = async () => (await import('./lazy-screens.ts')).MachineScreen;
const loadWatch = async () => (await import('./lazy-screens.ts')).WatchScreen;
const loadMesh = async () => (await import('./lazy-screens.ts')).MeshScreen;
const loadAudit = async () => (await import('./lazy-screens.ts')).AuditScreen;

function CurrentScreen() {
  switch (screen.value) {
    case 'mesh':
      return <LazyScreen load={loadMesh} />;
    case 'machines':
      return <LazyScreen load={loadMachine} />;
    case 'terminals':
      return <TerminalsScreen />;
    case 'administration':
      return <LazyScreen load={loadAdministration} />;
    case 'account':
      return <LazyScreen load={loadAccount} />;
    case 'access':
      return <LazyScreen load={loadAccess} />;
    case 'audit':
      return <LazyScreen load={loadAudit} />;
    case 'ssh':
      return <LazyScreen load={loadSshCode} />;
    case 'connections':
      return <LazyScreen load={loadConnections} />;
    case 'watch':
      return <LazyScreen load={loadWatch} />;
    case 'files':
      return <LazyScreen load={loadFiles} />;
    case 'recordings':
      return <LazyScreen load={loadRecordings} />;
    default:
      return <SitesScreen />;
  }
}

function Navigation({ session: { user, proxy, isAdmin, mayAudit = isAdmin } }: { readonly session: WebSession }) {
  const { pending } = accessSummary.value;
  // Narrow screens show the entries only while the menu is open. Following a link or pressing Escape closes it.
  const isMenuOpen = useSignal(false);
  const toggleMenu = (event: MouseEvent): void => {
    event.stopPropagation();
    isMenuOpen.value = !isMenuOpen.value;
  };
  return (
    <nav
      aria-label="Screens"
      class={isMenuOpen.value ? 'open' : undefined}
      onClick={() => (isMenuOpen.value = false)}
      onKeyDown={({ key }) => key === 'Escape' && (isMenuOpen.value = false)}
    >
      <a class="brand" href="/">
        <Logo />
        Xylem
      </a>
      <button type="button" class="menu-button" aria-expanded={isMenuOpen.value} onClick={toggleMenu}>
        <Icon name={isMenuOpen.value ? 'close' : 'menu'} />
        Menu
        {pending > 0 && !isMenuOpen.value && <small>{pending} to approve</small>}
      </button>
      <Entry to="" icon="sites" name="Sites" count={0} />
      <Entry to="mesh" icon="mesh" name="Mesh" count={0} />
      <Entry to="terminals" icon="terminal" name="Terminals" count={tabs.value.length} />
      <Entry to="connections" icon="connections" name="Connections" count={0} />
      <Entry to="recordings" icon="recordings" name="Recordings" count={0} />
      <Entry to="access" icon="clock" name="Access" count={pending} />
      {mayAudit && (
        <>
          <Entry to="audit" icon="audit" name="Audit" count={0} />
          <Entry to="administration" icon="settings" name="Administration" count={0} />
        </>
      )}
      <footer>
        <p role="status">{isLive.value ? '' : 'Reconnecting…'}</p>
        <a href="/account" title="Your account" aria-current={screen.value === 'account' ? 'page' : undefined}>
          <Icon name="person" />
          <b>{user}</b>
          <span>at {proxy}</span>
        </a>
        <button
          type="button"
          class="quiet square"
          onClick={() => void signOut()}
          aria-label="Sign out"
          title="Sign out"
        >
          <Icon name="leave" />
        </button>
      </footer>
    </nav>
  );
}

interface EntryProps {
  readonly to: string;
  readonly icon: IconName;
  readonly name: string;
  /** Number shown as a badge. 0 hides it. */
  readonly count: number;
}

function Entry({ to, icon, name, count }: EntryProps) {
  // Highlight Sites for the file browser and machine pages, and Terminals while watching a shared session.
  const current = { files: '', machines: '', watch: 'terminals' }[screen.value] ?? screen.value;
  return (
    <a href={`/${to}`} aria-current={current === to ? 'page' : undefined}>
      <Icon name={icon} />
      {name}
      {count > 0 && <small>{count}</small>}
      {to === '' && <OfflineBadge />}
    </a>
  );
}
