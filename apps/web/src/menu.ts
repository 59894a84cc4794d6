import type { IconName } from './ui/icon.tsx';

interface MenuItem {
  readonly name: string;
  readonly icon: IconName;
  /** Maps the path of each of the item's views to the view's name. The menu item links to the first view. */
  readonly views: Readonly<Record<string, string>>;
  /** Further screens on which the item is highlighted. */
  readonly subpages?: readonly string[];
}

export const MACHINES_PATH = '/administration/members';

export const MENU: readonly MenuItem[] = [
  { name: 'Overview', icon: 'overview', views: { '/overview': 'Overview' } },
  {
    name: 'Sites',
    icon: 'sites',
    views: { '/': 'Sites', [MACHINES_PATH]: 'Machines', '/mesh': 'Mesh' },
    subpages: ['files', 'machines'],
  },
  { name: 'Apps', icon: 'apps', views: { '/apps': 'Web apps', '/published': 'Published ports and shares' } },
  { name: 'Terminals', icon: 'terminal', views: { '/terminals': 'Terminals' }, subpages: ['watch'] },
  {
    name: 'Activity',
    icon: 'connections',
    views: { '/connections': 'Connections', '/audit/sessions': 'Sessions', '/recordings': 'Recordings' },
  },
  { name: 'Requests', icon: 'clock', views: { '/access': 'Requests' } },
  {
    name: 'Users',
    icon: 'person',
    views: { '/administration/users': 'Users', '/groups': 'Groups' },
    subpages: ['users', 'administration'],
  },
  { name: 'Policy', icon: 'shield', views: { '/administration/policy': 'Policy' } },
  {
    name: 'Audit',
    icon: 'audit',
    views: { '/audit/changes': 'Changes', '/audit': 'Events', '/access-report': 'Access report' },
  },
  {
    name: 'Settings',
    icon: 'settings',
    views: {
      '/administration/tokens': 'Tokens',
      '/administration/upgrades': 'Upgrades',
      '/administration/certificates': 'Certificates',
      '/administration/workloads': 'Workloads',
      '/administration/authority': 'CA rotation',
    },
  },
];

/** The screens shown only to administrators and auditors. The servers separately restrict the underlying data. */
const RESTRICTED = new Set(['access-report', 'administration', 'audit', 'groups', 'mesh', 'overview', 'users']);

export function isRestricted(path: string): boolean {
  return RESTRICTED.has(path.split('/')[1] ?? '');
}

export function findMenuItem(path: string): MenuItem | undefined {
  const [, screen = '', part = ''] = path.split('/');
  return (
    MENU.find(({ views }) => `/${screen}/${part}` in views) ??
    MENU.find(({ views, subpages }) => `/${screen}` in views || subpages?.includes(screen))
  );
}
