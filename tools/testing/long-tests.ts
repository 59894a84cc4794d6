/**
 * The test files that `npm test` leaves out unless a pattern names them. `npm run test:all`, `npm run verify` and
 * `npm run attacks` include them. Each entry is the beginning of a path.
 */
export const LONG_TESTS: readonly string[] = [
  // Earlier releases and their commands, and the model test of access.
  'apps/cli/src/commands/legacy/external-ca.test.ts',
  'apps/cli/src/commands/legacy/format-1.test.ts',
  'apps/cli/src/commands/legacy/require-signed.test.ts',
  'apps/e2e/src/compatibility/',
  'apps/e2e/src/access-model/model.test.ts',
  // Outages, expiry and restores, each with deployments of its own.
  'apps/e2e/src/backup.test.ts',
  'apps/e2e/src/certificate-renewal.test.ts',
  'apps/e2e/src/connection-lifecycle.test.ts',
  'apps/e2e/src/full-store.test.ts',
  'apps/e2e/src/handover.test.ts',
  'apps/e2e/src/long-outage.test.ts',
  'apps/leaf-agent/src/handover/handover.test.ts',
  'apps/registry/src/backup/replay/replay.test.ts',
  'libs/api/src/renewal/renewal-crash.test.ts',
  // Floods, fuzzing and large amounts of data.
  'apps/cli/src/large-lists.test.ts',
  'apps/e2e/src/attacks-noisy-neighbour.test.ts',
  'apps/e2e/src/attacks-sealed.test.ts',
  'apps/e2e/src/bench.test.ts',
  'apps/e2e/src/lost-bytes.test.ts',
  'apps/e2e/src/mass-resumption.test.ts',
  'apps/leaf-agent/src/fuzz.test.ts',
  'apps/registry/src/enrolment-attacks.test.ts',
  'apps/registry/src/fuzz.test.ts',
  'apps/root-proxy/src/fuzz.test.ts',
  'apps/root-proxy/src/net/handshake-limiter.test.ts',
  'apps/root-proxy/src/ssh/hostile-ssh.test.ts',
  'libs/simulator/src/rotation-scenarios.test.ts',
  // Scenarios in Chromium. `npm test` keeps web-ui.test.ts, which visits the main screens.
  'apps/e2e/src/accounts.test.ts',
  'apps/e2e/src/console.test.ts',
  'apps/e2e/src/sites.test.ts',
  'apps/e2e/src/team-day.test.ts',
  'apps/e2e/src/temporary-access.test.ts',
  // Packages, installations and third-party servers.
  'apps/cli/src/packaged-services.test.ts',
  'apps/e2e/src/acme.test.ts',
  'apps/e2e/src/alerts.test.ts',
  'apps/e2e/src/demo.test.ts',
  'apps/e2e/src/kubernetes.test.ts',
  'apps/e2e/src/quick-start.test.ts',
  'tools/shipping/',
];
