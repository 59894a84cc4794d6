import type { Page } from 'playwright-core';

const API = '**/api/access-requests';
const NODES = Array.from({ length: 24 }, (_, index) => `web.store-${index + 1}`);
const PENDING = {
  id: '3f9c2a71d0',
  status: 'pending',
  user: 'carol',
  target: 'all nodes with env=prod',
  targets: [],
  privileges: ['deploy', 'root'],
  grants: ['*:22'],
  rule: 'on-call',
  approvers: ['group:leads'],
  duration: '2h',
  reason: 'Checkout is down in all stores',
  requestedAt: '2030-01-31T09:12:00Z',
  expiresAt: '2030-02-01T09:12:00Z',
  decidedBy: null,
  revokedBy: null,
  comment: '',
  actions: ['approve', 'deny'],
  extends: null,
  coverage: {
    nodeCount: NODES.length,
    siteCount: NODES.length,
    examples: NODES.slice(0, 20),
    accounts: ['deploy', 'root'],
    kubernetesGroups: [],
    mfa: '1h',
  },
};
const APPROVED = {
  ...PENDING,
  id: '71d03f9c2a',
  status: 'approved',
  user: 'you',
  target: 'db.berlin, db.paris',
  reason: 'Restore the orders table',
  decidedBy: 'bob',
  actions: ['revoke'],
};
const RESPONSE = {
  requests: [PENDING, APPROVED],
  omitted: 0,
  pending: 1,
  requestable: NODES.map((name) => ({ name, ports: ['22'], maxDuration: '4h', labels: ['env=prod'] })),
  rules: [{ name: 'on-call', labels: 'env=prod', maxDuration: '4h' }],
};

/** Captures the screens of access requests. The demo has one user and no approvers, so they show sample data. */
export async function captureAccess(page: Page, take: (name: string) => Promise<void>): Promise<void> {
  const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  await page.route(API, (route) => route.fulfill({ json: RESPONSE }));
  await page.goto(new URL('/access', page.url()).href);
  await page.getByText(PENDING.reason).waitFor();
  await take('access');
  await page.getByRole('link', { name: 'Request access' }).click();
  await press('Rule');
  await take('access-request-form');
  await press('Close');
  await page.getByRole('link', { name: PENDING.target }).click();
  await page.getByText('deploy, root').waitFor();
  await take('access-request');
  await press(`Approve ${PENDING.target} for carol`);
  await take('access-approve');
  await press('Close');
  await page.unroute(API);
}
