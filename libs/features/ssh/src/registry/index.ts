/** The registry's part of SSH. */
export { SshCertificateIssuer } from './certificates.ts';
export { SSH_OPERATIONS } from './operations.ts';
