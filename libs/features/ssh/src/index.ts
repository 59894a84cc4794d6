/** Logs in to a node's SSH server, and relays, authorizes and records a client's channels. ssh2 is loaded on first use. */
export { ForwardAuthorizer, isNodeLoopback } from './forwarding.ts';
export type { ForwardAuthorizerDeps, ForwardGate } from './forwarding.ts';
export { InteractiveLogin } from './interactive-login.ts';
export { logInToNode, logOutOfNode, NODE_CLOSED } from './login.ts';
export type { NodeCertificate, NodeConnection } from './login.ts';
export { encodeSshMessage, SshMessage, SshMessageReader } from './messages.ts';
export { NodeAuthenticator } from './node-authentication.ts';
export type { LoginDialogue, NodeChallenge, NodeCredential } from './node-authentication.ts';
export { RECHECK_MS, SshRelay } from './relay.ts';
export type { RelayedLogin } from './relay.ts';
export { answerForSsh2, AUTH_METHODS, promptClient, serverOptions } from './server.ts';
export { explainOversizedPackets, limitSshPeer } from './ssh2-internals/limits.ts';
export { allowHalfOpen, withBackpressure } from './ssh2-internals/server-channel.ts';
export { filterSftpData } from './ssh2-internals/sftp.ts';
export { SSH_SOFTWARE_VERSION, SshTransport } from './transport.ts';
