/**
 * Shared test fixtures: real third-party servers (etcd, HAProxy, sshd, Pebble and an OpenID provider), port
 * allocation, child process cleanup, malformed protobuf messages and builds of earlier releases.
 *
 * Many tests import this file, so a fixture that loads large parts of the product has its own entry point instead.
 */
export { etcdctl, startEtcd, startEtcdCluster, startEtcdctl } from './etcd.ts';
export type { EtcdCluster, EtcdctlResult, EtcdProcessOptions, EtcdProcess } from './etcd.ts';
export { raiseNoSpaceAlarm } from './etcd-alarm.ts';
export { requirePackages } from './apt.ts';
export { cachePath } from './cache.ts';
export { findDownload } from './downloads.ts';
export { fakeClockEnvironment, fakeClockWrapper } from './fake-clock.ts';
export { fakeExecutable } from './fake-executables.ts';
export { startHaproxy } from './haproxy.ts';
export type { HaproxyMode, HaproxyOptions, HaproxyProcess, HaproxyServer } from './haproxy.ts';
export { retainedHeapBytes } from './heap.ts';
export { hostileMessages, mutateMessage } from './hostile-messages.ts';
export type { HostileMessage } from './hostile-messages.ts';
export { startMysql } from './mysql.ts';
export type { MysqlServer } from './mysql.ts';
export { simulateBrowserLogin, LocalOidcProvider } from './openid.ts';
export { findOpenSsh10 } from './openssh-10.ts';
export type { OpenSsh10 } from './openssh-10.ts';
export { guardChild, isRunning, programPath, waitForExit } from './process.ts';
export { NEWER_PEBBLE, startPebble } from './pebble.ts';
export type { Pebble, PebbleOptions } from './pebble.ts';
export { freeAddress } from './ports.ts';
export { startPostgresServer } from './postgres.ts';
export type { PostgresServer } from './postgres.ts';
export { readToEnd } from './read-to-end.ts';
export { findRelease, readReleases, releaseCommand, shippedReleaseCommand } from './releases.ts';
export type { Release } from './releases.ts';
export { S3Mock } from './s3-mock.ts';
export { createPrivilegeSeparationDirectory, startSshd } from './sshd.ts';
export type { SshdOptions, SshdProcess } from './sshd.ts';
export { WinePrefix } from './wine.ts';
export type { WineProcess } from './wine.ts';
export { LocalWorkloadIssuer } from './workload-issuer.ts';
export { startPgBouncer } from './pgbouncer.ts';
export { FIDO_PROVIDER, SshKeys } from './ssh-keys.ts';
export { startCachingNginx, startNginx } from './nginx.ts';
export { limitCpu } from './cpu-quota.ts';
export { createMemoryGroup, launcherIn, withoutMemoryGroups } from './memory-group.ts';
