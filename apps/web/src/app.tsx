import { useEffect } from 'preact/hooks';
import { UploadStatus } from './files/upload-status.tsx';
import { Navigation } from './navigation.tsx';
import { OpenScreen } from './open/open.tsx';
import { followLink, screen } from './route.ts';
import { signInError, RequestFailedError, loadSession, mayAudit, session } from './session.ts';
import { SignInScreen } from './sign-in/sign-in.tsx';
import { SitesScreen } from './sites/screen.tsx';
import { LazyScreen } from './ui/lazy-screen.tsx';
import { Empty, Screen } from './ui/screen.tsx';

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
  if (screen.value === 'sign-in-again') return <LazyScreen load={loadSignInWindow} />;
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
const loadAccessReport = async () => (await import('./lazy-screens.ts')).AccessReportScreen;
const loadConnections = async () => (await import('./lazy-screens.ts')).ConnectionsScreen;
const loadFiles = async () => (await import('./lazy-screens.ts')).FilesScreen;
const loadRecordings = async () => (await import('./lazy-screens.ts')).RecordingsScreen;
const loadMachine = async () => (await import('./lazy-screens.ts')).MachineScreen;
const loadWatch = async () => (await import('./lazy-screens.ts')).WatchScreen;
const loadTerminals = async () => (await import('./lazy-screens.ts')).TerminalsScreen;
const loadSignInWindow = async () => (await import('./lazy-screens.ts')).SignInWindowScreen;
const loadGroups = async () => (await import('./lazy-screens.ts')).GroupsScreen;
const loadOverview = async () => (await import('./lazy-screens.ts')).OverviewScreen;
const loadPublished = async () => (await import('./lazy-screens.ts')).PublishedScreen;
const loadApps = async () => (await import('./lazy-screens.ts')).AppsScreen;
const loadUser = async () => (await import('./lazy-screens.ts')).UserScreen;
const loadMesh = async () => (await import('./lazy-screens.ts')).MeshScreen;
const loadAudit = async () => (await import('./lazy-screens.ts')).AuditScreen;

/** The screens that only administrators and auditors see. The servers enforce this for their data. */
const RESTRICTED = new Set(['access-report', 'administration', 'groups', 'mesh', 'overview', 'users']);

function RestrictedScreen() {
  return (
    <Screen title="Not available">
      <Empty title="This page is for administrators and auditors">
        <a class="button" href="/">
          Go to Sites
        </a>
      </Empty>
    </Screen>
  );
}

function CurrentScreen() {
  if (RESTRICTED.has(screen.value) && !mayAudit()) return <RestrictedScreen />;
  switch (screen.value) {
    case 'apps':
      return <LazyScreen load={loadApps} />;
    case 'groups':
      return <LazyScreen load={loadGroups} />;
    case 'overview':
      return <LazyScreen load={loadOverview} />;
    case 'published':
      return <LazyScreen load={loadPublished} />;
    case 'users':
      return <LazyScreen load={loadUser} />;
    case 'mesh':
      return <LazyScreen load={loadMesh} />;
    case 'machines':
      return <LazyScreen load={loadMachine} />;
    case 'terminals':
      return <LazyScreen load={loadTerminals} />;
    case 'administration':
      return <LazyScreen load={loadAdministration} />;
    case 'account':
      return <LazyScreen load={loadAccount} />;
    case 'access':
      return <LazyScreen load={loadAccess} />;
    case 'access-report':
      return <LazyScreen load={loadAccessReport} />;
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
