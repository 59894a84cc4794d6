import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { accessSummary } from './access/summary.ts';
import { isLive } from './live.ts';
import { findMenuItem, isRestricted, MACHINES_PATH, MENU } from './menu.ts';
import { path, queryString, screen } from './route.ts';
import { fetchSession, mayAudit, session as currentSession, signOut, updateSession } from './session.ts';
import type { WebSession } from './session.ts';
import { OfflineBadge } from './sites/badge.tsx';
import { tabs } from './terminals/tabs.ts';
import { Icon } from './ui/icon.tsx';
import { Logo } from './ui/logo.tsx';
import { useQuery } from './ui/query.tsx';
import { waitingDevices } from './waiting-devices.ts';

export function Navigation({ session }: { readonly session: WebSession }) {
  // The menu and the screens follow a change of the user's roles and apps.
  const latest = useQuery([session.user], fetchSession).value.value;
  useEffect(() => latest && updateSession(latest), [latest]);
  const { pending } = accessSummary.value;
  const waiting = pending + waitingDevices.value;
  // On narrow screens, the navigation links are shown only while the menu is open. Following a link or pressing Escape
  // closes the menu.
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
      {MENU.map(({ name, icon, views }) => {
        const [to] = Object.keys(views).filter(mayOpen);
        return (
          to && (
            <a key={name} href={to} aria-current={findMenuItem(path.value)?.name === name ? 'page' : undefined}>
              <Icon name={icon} />
              {name}
              {to === '/' && <OfflineBadge />}
              {to === '/terminals' && tabs.value.length > 0 && <small>{tabs.value.length}</small>}
              {to === '/access' && <WaitingBadge count={pending} />}
              {MACHINES_PATH in views && <WaitingBadge count={waitingDevices.value} />}
            </a>
          )
        );
      })}
      <Footer session={session} />
    </nav>
  );
}

export function mayOpen(to: string): boolean {
  if (currentSession.value?.hasOnlyApps === true) return to === '/apps';
  return mayAudit() || !isRestricted(to);
}

/** True just after the user chooses a view. The next screen recreates the links, so the focus must be restored. */
let isSwitching = false;

function restoreFocus(link: HTMLElement | null): void {
  if (link === null || !isSwitching) return;
  isSwitching = false;
  link.focus();
}

/** Links to the views of the current menu item. `shown` is the name of the current view. */
export function Views({ shown }: { readonly shown: string }) {
  const views = Object.entries(findMenuItem(path.value)?.views ?? {}).filter(([to]) => mayOpen(to));
  if (views.length < 2) return null;
  return (
    <div class="parts" role="group" aria-label="Views">
      {views.map(([to, name]) => (
        <a
          key={to}
          // Keep the query string between views of the audit log, because they share their filters.
          href={screen.value === 'audit' && to.startsWith('/audit') ? to + queryString.value : to}
          aria-current={name === shown ? 'page' : undefined}
          ref={name === shown ? restoreFocus : null}
          onClick={() => (isSwitching = name !== shown)}
        >
          {name} {to === MACHINES_PATH && <WaitingBadge count={waitingDevices.value} />}
        </a>
      ))}
    </div>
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
