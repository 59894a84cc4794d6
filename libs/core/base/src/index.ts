/**
 * Shared primitives with no I/O: identifiers and name validation, ports and targets, clocks and
 * deadlines, backoff, rate limits, small collections, and the driver that runs state machines. Runs in Node and in
 * browsers.
 */

export { formatAccessChange, formatAccessDiffLimits, formatAffectedUsers } from './access-change.ts';
export { assert, unreachable } from './assert.ts';
export { backoffMs, earliest, equalJitterMs, fullJitterMs, nextBackoffMs, randomDelayMs } from './backoff.ts';
export { BUSY_RETRY_MS, busyPauseMs, isBusyResponse } from './busy.ts';
export { CloserStack } from './closer-stack.ts';
export { OUTDATED_SERVER_REMEDY, SUPPORT_WINDOW } from './support-window.ts';
export { Deadlines } from './deadlines.ts';
export { findDelegatedTarget } from './delegation.ts';
export type { DelegatedTarget, Delegation } from './delegation.ts';
export { Driver } from './driver.ts';
export { parseDuration } from './duration.ts';
export { CODE_FENCE, CODE_FENCE_PROBLEM } from './code-fence.ts';
export { PreAuthLimiter } from './pre-auth-limiter.ts';
export { Heap } from './heap.ts';
export { findJsonExcess, isRecord, MAX_REQUEST_VALUES, parseJson } from './json.ts';
export { decodeLosslessUtf8, encodeLosslessUtf8, escapeInvalidBytes, LosslessUtf8Decoder } from './lossless-utf8.ts';
export {
  NAME_SYNTAX,
  foldCase,
  foldHostName,
  isDnsLabel,
  isAgentId,
  isFencingToken,
  isIncarnation,
  isLeafId,
  isName,
  isProxyId,
  isProxyName,
  isTunnelId,
} from './ids.ts';
export type { AgentId, DialId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from './ids.ts';
export {
  containsNetworkPattern,
  containsSubnet,
  exampleNetworkHost,
  formatAddressLabel,
  formatSubnetAddress,
  isExtendedNetworkPattern,
  isNetworkHost,
  isNetworkPattern,
  isTargetHost,
  matchesNetworkPattern,
  networkPatternOfHost,
  parseAddressLabel,
  parseNetworkPattern,
  parseSubnet,
} from './network.ts';
export type { Subnet } from './network.ts';
export { MAX_NETWORKS_PER_AGENT, MAX_NODES_PER_AGENT, MAX_PORTS_PER_NODE } from './node-limits.ts';
export { keepsOpener } from './opener.ts';
export { formatPortRange, isPort, isUdp, portNumber, parsePort, parsePortRange, formatPort, udpPort } from './port.ts';
export type { PortRange } from './port.ts';
export {
  GROUP_NAME_RULE,
  USER_NAME_RULE,
  escapeUserName,
  formatGroupList,
  isBasicGroupName,
  isGroupName,
  isUserName,
  normalizeGroupName,
  normalizeUserName,
  parseGroupList,
  unescapeUserName,
} from './principal-names.ts';
export { Queue } from './queue.ts';
export { CountQuota, RateQuota } from './quotas.ts';
export { quote, quoteAscii, toAsciiJson, truncate } from './quote.ts';
export { REMEDY_COMMANDS, explain, findExplanation, formatExplanation, readExplanation, suggest } from './remedy.ts';
export type { Explanation, Remedy, RemedyAction } from './remedy.ts';
export { formatSshPublicKey, parseSshPublicKeys } from './ssh-public-keys.ts';
export { formatTarget, parseTarget, parseTargetOrApp } from './target.ts';
export type { Target } from './target.ts';
export {
  compareNames,
  compareText,
  errorCode,
  errorMessage,
  listFirst,
  toPrintableAscii,
  escapeUnprintable,
  quoteShellWord,
} from './text.ts';
export { MAX_TIMER_MS, roundDown, truncateToSeconds } from './time.ts';
export type { Clock, Instant, Random } from './time.ts';
export type { RateLimits } from './quotas.ts';
export { onUnconfirmedChange, reportUnconfirmedChange } from './unconfirmed.ts';
export { UNANSWERED, describeUnknownOutcome, findOutcomeCheck } from './unknown-outcome.ts';
