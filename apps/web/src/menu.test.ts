import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findMenuItem, isRestricted, MENU } from './menu.ts';

test('an administrator has ten menu items, and other users five', () => {
  assert.equal(MENU.length, 10);
  assert.deepEqual(
    MENU.filter(({ views }) => !Object.keys(views).every(isRestricted)).map(({ name }) => name),
    ['Sites', 'Apps', 'Terminals', 'Activity', 'Requests'],
  );
});

test('the paths of earlier releases belong to a menu item', () => {
  for (const [name, paths] of Object.entries({
    Sites: ['/', '/mesh', '/administration/members', '/machines/berlin/a1', '/files/web.berlin:22'],
    Apps: ['/apps', '/published'],
    Terminals: ['/terminals', '/watch/p1/code'],
    Activity: ['/connections', '/audit/sessions', '/recordings', '/recordings/20260301T091914-ss7tj5vc'],
    Requests: ['/access/', '/access/requests/1'],
    Users: ['/administration', '/administration/users', '/users/bob', '/groups/ops'],
    Policy: ['/administration/policy', '/administration/policy/'],
    Audit: ['/audit/changes', '/audit', '/access-report'],
    Settings: ['tokens', 'upgrades', 'certificates', 'workloads', 'authority'].map((part) => `/administration/${part}`),
  }))
    for (const path of paths) assert.equal(findMenuItem(path)?.name, name, path);
});
