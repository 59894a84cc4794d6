import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { accessSummary } from './access/summary.ts';
import { isLive } from './live.ts';
import { path, screen } from './route.ts';
import { mayAudit, signOut } from './session.ts';
import type { WebSession } from './session.ts';
import { OfflineBadge } from './sites/badge.tsx';
import { tabs } from './terminals/tabs.ts';
import { Icon } from './ui/icon.tsx';
import type { IconName } from './ui/icon.tsx';
import { Logo } from './ui/logo.tsx';
import { waitingDevices } from './waiting-devices.ts';

/** The entry to highlight on each screen that has none of its own. */
const PARENTS = new Map([
  ['files', ''],
  ['machines', ''],
  ['watch', 'terminals'],
  ['users', 'administration/users'],
  ['administration/', 'administration/users'],
  ['administration/certificates', 'administration/members'],
  ['administration/tokens', 'administration/members'],
  ['administration/upgrades', 'administration/members'],
]);

export function Navigation({ session }: { readonly session: WebSession }) {
  const { pending } = accessSummary.value;
  const waiting = pending + waitingDevices.value;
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
        {waiting > 0 && !isMenuOpen.value && <small class="waiting-badge">{waiting} to approve</small>}
      </button>
      {mayAudit() && <Entry to="overview" icon="overview" name="Overview" />}
      <Entry to="" icon="sites" name="Sites" badge={<OfflineBadge />} />
      <Entry to="apps" icon="apps" name="Apps" />
      <Entry
        to="terminals"
        icon="terminal"
        name="Terminals"
        badge={tabs.value.length > 0 && <small>{tabs.value.length}</small>}
      />
      <Entry to="connections" icon="connections" name="Connections" />
      <Entry to="recordings" icon="recordings" name="Recordings" />
      <Entry to="access" icon="clock" name="Access" badge={<WaitingBadge count={pending} />} />
      <Entry to="published" icon="globe" name="Published ports" />
      {mayAudit() && <AdministrationEntries />}
      <Footer session={session} />
    </nav>
  );
}

function AdministrationEntries() {
  return (
    <>
      <p class="section">Manage</p>
      <Entry to="administration/users" icon="person" name="Users" />
      <Entry to="groups" icon="group" name="Groups" />
      <Entry to="administration/policy" icon="settings" name="Policy" />
      <Entry
        to="administration/members"
        icon="machine"
        name="Machines"
        badge={<WaitingBadge count={waitingDevices.value} />}
      />
      <Entry to="administration/workloads" icon="key" name="Workloads" />
      <Entry to="administration/authority" icon="shield" name="CA rotation" />
      <p class="section">Monitor</p>
      <Entry to="audit" icon="audit" name="Audit" />
      <Entry to="access-report" icon="file" name="Reports" />
      <Entry to="mesh" icon="mesh" name="Mesh" />
    </>
  );
}

function Footer({ session: { user, proxy } }: { readonly session: WebSession }) {
  return (
    <footer>
      <p role="status">{isLive.value ? '' : 'Reconnecting…'}</p>
      <a href="/account" title="Your account" aria-current={screen.value === 'account' ? 'page' : undefined}>
        <b>{user}</b>
        <span>{mayAudit() ? `Account · via ${proxy}` : 'Account'}</span>
      </a>
      <button type="button" class="quiet square" onClick={() => void signOut()} aria-label="Sign out" title="Sign out">
        <Icon name="leave" />
      </button>
    </footer>
  );
}

function WaitingBadge({ count }: { readonly count: number }) {
  if (count === 0) return null;
  return (
    <small class="waiting-badge">
      {count}
      <span class="unseen"> waiting</span>
    </small>
  );
}

interface EntryProps {
  readonly to: string;
  readonly icon: IconName;
  readonly name: string;
  readonly badge?: ComponentChildren;
}

function Entry({ to, icon, name, badge }: EntryProps) {
  const shown = screen.value === 'administration' ? `administration/${path.value.split('/')[2] ?? ''}` : screen.value;
  return (
    <a href={`/${to}`} aria-current={(PARENTS.get(shown) ?? shown) === to ? 'page' : undefined}>
      <Icon name={icon} />
      {name}
      {badge}
    </a>
  );
}
