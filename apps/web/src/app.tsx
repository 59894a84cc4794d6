import { useLayoutEffect } from 'preact/hooks';
import { keepsOpener } from '@xylem/base';
import { mayOpen, Navigation } from './navigation.tsx';
import { followsShareLink, OpenScreen } from './open/open.tsx';
import { endMarkedLogins, endMarkedLoginsLater, isSignOutUnfinished } from './receipts.ts';
import { followLink, page, path, screen } from './route.ts';
import { signInError, RequestFailedError, loadSession, mayAudit, reloadIfUserLeft, session } from './session.ts';
import { SignInScreen } from './sign-in/sign-in.tsx';
import { SitesScreen } from './sites/screen.tsx';
import { LazyScreen, LazyUploadStatus } from './ui/lazy-screen.tsx';
import type { ScreenName } from './ui/lazy-screen.tsx';
import { Empty, Screen } from './ui/screen.tsx';

const SIGNED_OUT = 401;

/** The screens that are loaded on demand, by the first segment of their path. */
const SCREENS = new Map<string, ScreenName>([
  ['access', 'AccessScreen'],
  ['access-report', 'AccessReportScreen'],
  ['account', 'AccountScreen'],
  ['administration', 'AdministrationScreen'],
  ['apps', 'AppsScreen'],
  ['audit', 'AuditScreen'],
  ['connections', 'ConnectionsScreen'],
  ['files', 'FilesScreen'],
  ['groups', 'GroupsScreen'],
  ['machines', 'MachineScreen'],
  ['mesh', 'MeshScreen'],
  ['overview', 'OverviewScreen'],
  ['published', 'PublishedScreen'],
  ['recordings', 'RecordingsScreen'],
  ['ssh', 'SshCodeScreen'],
  ['terminals', 'TerminalsScreen'],
  ['users', 'UserScreen'],
  ['watch', 'WatchScreen'],
]);

/** Whether the page approves a login on another machine, possibly after returning from single sign-on. */
const isDeviceApproval =
  screen.value === 'device' || `device:${new URLSearchParams(location.search).get('state')}` in sessionStorage;

/** Whether another website may hold a reference to this window, with which it could watch or redirect the console. */
const mayHaveOpener = keepsOpener(path.value);

/** Loads the address anew, which cuts off the opener. An address that has no screen and would keep it leads home. */
function cutOffOpener(): null {
  if (keepsOpener(location.pathname) && location.pathname === path.value) location.replace('/');
  else location.reload();
  return null;
}

async function enter(): Promise<void> {
  // Check for a sign-in link first, because loadSession removes the link from the URL.
  const wasLink = location.hash.startsWith('#link=');
  try {
    await loadSession();
  } catch (error) {
    const isUsual = error instanceof RequestFailedError && error.status === SIGNED_OUT;
    signInError.value = !isUsual || wasLink ? error : undefined;
    session.value ??= null;
  }
}

export function App() {
  // `useEffect` would hold back the session request until the next frame.
  useLayoutEffect(() => {
    document.addEventListener('click', followLink);
    window.addEventListener('storage', reloadIfUserLeft);
    window.addEventListener('pageshow', reloadIfUserLeft);
    window.addEventListener('storage', endMarkedLoginsLater);
    void endMarkedLogins();
    // An invitation is for someone else than the user who may be signed in.
    if (!isDeviceApproval && screen.value !== 'invite') void enter();
  }, []);
  return (
    <>
      {isSignOutUnfinished.value && (
        <p class="warning-bar" role="alert">
          A sign-out has not reached the server, so apps may still be open in this browser. Keep this page open while it
          retries.
        </p>
      )}
      <Page />
    </>
  );
}

function Page() {
  if (isDeviceApproval) return <LazyScreen name="DeviceScreen" />;
  if (screen.value === 'approve') return <LazyScreen name="ApprovalScreen" />;
  if (screen.value === 'invite') return <LazyScreen name="InvitationScreen" />;
  if (screen.value === 'sign-in-again') return <LazyScreen name="SignInWindowScreen" />;
  // Render nothing during the session request, so that the layout does not flash before the sign-in screen.
  if (session.value === undefined) return null;
  if (path.value.startsWith('/openid/')) return <LazyScreen name="OpenIdScreen" />;
  if (session.value === null && !followsShareLink) return <SignInScreen />;
  if (session.value === null || screen.value === 'open') return <OpenScreen />;
  if (mayHaveOpener) return cutOffOpener();
  return (
    <div class="frame">
      <a class="skip" href="#main">
        Skip to content
      </a>
      <Navigation session={session.value} />
      <CurrentScreen key={page.value} />
      <LazyUploadStatus />
    </div>
  );
}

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
  const showsTiles = session.value?.hasOnlyApps === true ? screen.value !== 'account' : screen.value === 'apps';
  if (showsTiles && !mayAudit()) return <LazyScreen name="AppTilesScreen" />;
  if (screen.value !== 'account' && !mayOpen(path.value)) return <RestrictedScreen />;
  const name = SCREENS.get(screen.value);
  return name === undefined ? <SitesScreen /> : <LazyScreen name={name} />;
}
