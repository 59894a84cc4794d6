/**
 * Everything that differs between Linux, macOS and Windows. Most functions take the operating system as their last
 * parameter, which defaults to the current one, so the behaviour of every system can be tested on any of them.
 */
export { isSystemAdministrator } from './accounts.ts';
export { systemStateDirectory, userConfigDirectory, userStateDirectory } from './directories.ts';
export { diskProblem } from './disk.ts';
export {
  canUseSymlinks,
  makeDirectory,
  makeDirectoryAsync,
  replaceFile,
  readTextOrEmpty,
  syncDirectory,
  syncDirectoryAsync,
  writeFileDurably,
} from './files.ts';
export { ForeignFileError, backupPath, editForeignFile, readForeignFile } from './foreign-file.ts';
export type { ForeignFileEdit } from './foreign-file.ts';
export { WINDOWS_CREATE_UNSHARED, formatRestrictAclCommand, listOtherTrustees, restrictAcl } from './windows-acl.ts';
export { listListeningPorts, maxSocketPathBytes, parseNamedPipe, usesNamedPipes } from './local-sockets.ts';
export { loadSystemFunctions } from './ffi.ts';
export { LoopbackPeers } from './loopback-peers.ts';
export type { LoopbackPeer } from './loopback-peers.ts';
export { readHardwareIds } from './hardware.ts';
export type { HardwareIds } from './hardware.ts';
export { deriveHostLabel } from './host-label.ts';
export { hasResolverFiles, readSystemMachineId, runsInContainer } from './machine.ts';
export {
  CMD_UNSAFE_HOSTS,
  findOpenSshProgram,
  sshFileName,
  systemSshConfig,
  windowsMatchCommand,
  windowsSshCommand,
  withSlashes,
} from './openssh.ts';
export {
  canCloseStdout,
  exitWithSignal,
  forwardSignal,
  isPipe,
  openInBrowser,
  serviceStopSignals,
  terminalDevice,
  windowsCommandLine,
} from './processes.ts';
export { onClockJump } from './clock-jumps.ts';
export { SYSTEM_CLOCK, SYSTEM_RANDOM } from './system-clock.ts';
export { isVolatile } from './persistence.ts';
export { environmentWithAllocator, hideAllocatorVariables, JEMALLOC_VARIABLES } from './config.ts';
