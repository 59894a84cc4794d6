import { durationMs, readableFile } from '@xylem/service';
import { SIGN_ON_CALLBACK_PATH } from '@xylem/api';
import * as z from 'zod';

export const GOOGLE_ISSUER = 'https://accounts.google.com';

/** Reports whether a URL uses HTTPS, or HTTP to a loopback address. */
export function isSafeUrl(text: string): boolean {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || url.username !== '' || url.hash !== '') return false;
  if (url.protocol === 'https:') return true;
  return url.protocol === 'http:' && ['localhost', '127.0.0.1', '[::1]'].includes(url.hostname);
}

const issuerUrl = z.string().superRefine((text, context) => {
  if (isSafeUrl(text)) return;
  const message = `${JSON.stringify(text)} is not a valid issuer URL; use https://host/path, or http:// for localhost`;
  context.addIssue({ code: 'custom', message });
});

const redirectUrl = z.string().superRefine((text, context) => {
  const url = isSafeUrl(text) ? new URL(text) : undefined;
  if (url?.pathname === SIGN_ON_CALLBACK_PATH && url.search === '') return;
  const remedy = `write the address of the web UI followed by ${SIGN_ON_CALLBACK_PATH}, such as https://root.example:7200${SIGN_ON_CALLBACK_PATH}`;
  context.addIssue({ code: 'custom', message: `${JSON.stringify(text)} is not a valid redirect URL; ${remedy}` });
});

const clientId = z.string().min(1).max(256);
const claimName = z.string().min(1).max(256);

const keys = z.strictObject({
  issuer: issuerUrl.describe('issuer URL; must exactly match the issuer in the discovery document'),
  clientId: clientId.describe('ID of the OIDC client that you registered at the provider'),
  clientSecretFile: readableFile()
    .optional()
    .describe('file with the client secret, mode 0600; it is read again for each login'),
  clientSecretEnv: z
    .string()
    // The error message omits the value, which may be the secret itself.
    .regex(/^[A-Z_][A-Z0-9_]{0,127}$/, 'must be the name of an environment variable, such as OIDC_CLIENT_SECRET')
    .optional()
    .describe('name of the environment variable that holds the client secret'),
  clientKeyFile: readableFile()
    .optional()
    .describe('PEM file, mode 0600, with an RSA or P-256 key for private_key_jwt and optionally its certificate'),
  clientKeyId: z.string().min(1).max(256).optional().describe('key ID (kid) of clientKeyFile at the provider'),
  clientAuthMethod: z
    .enum(['client_secret_basic', 'client_secret_post', 'client_secret_jwt'])
    .optional()
    .describe(
      'how the client secret is sent; default: the first of client_secret_basic, client_secret_post and client_secret_jwt that the provider supports',
    ),
  redirectUrl: redirectUrl
    .optional()
    .describe(
      'redirect URI that the CLI and the web UI share; if a client secret or key is set, the default is https://<root>/signed-in',
    ),
  webClientId: clientId
    .optional()
    .describe(
      'ID of a separate OIDC client for the web UI, so that a root proxy cannot obtain CLI logins; the client secret, client key and redirectUrl then apply only to the web UI client',
    ),
  caFile: readableFile().optional().describe('PEM file with additional CA certificates to trust for the provider'),
  userClaim: claimName.default('email').describe('claim that contains the user name, or a path into nested claims'),
  allowUnverifiedEmail: z
    .boolean()
    .optional()
    .describe('accept an email address without email_verified; safe only if users cannot choose their address'),
  mfaAmrValues: z
    .array(z.string().min(1).max(256))
    .max(32)
    .optional()
    .describe(
      "values of the ID token's amr claim, any of which proves a second factor; by default, the claim must contain mfa, or two different kinds of method such as pwd and otp",
    ),
  mfaAcrValues: z
    .array(z.string().min(1).max(256))
    .max(32)
    .optional()
    .describe("values of the ID token's acr claim that prove a second factor"),
  requestMfaAcr: z
    .boolean()
    .optional()
    .describe('send mfaAcrValues as acr_values, so that the provider asks for a second factor; default: true'),
  groupsClaim: claimName
    .optional()
    .describe("ID token claim that lists the user's groups; by default no groups are imported"),
  requireGroupsClaim: z
    .boolean()
    .optional()
    .describe(
      'if the claim named by groupsClaim is missing, true refuses the login and false means no groups; by default the groups are unknown, so every restriction on a group applies',
    ),
  groupsFilter: z
    .array(z.string().min(1).max(256))
    .min(1)
    .max(256)
    .optional()
    .describe('import only these groups; must include every group that the policy names'),
  userinfo: z
    .boolean()
    .optional()
    .describe("ask the provider's userinfo endpoint for claims that the ID token lacks; default: true"),
  hostedDomains: z
    .array(z.string().min(1).max(253))
    .min(1)
    .max(64)
    .optional()
    .describe('Google Workspace domains (claim hd) whose users may log in, or * for every Google account'),
  tenants: z
    .array(z.guid('must be a tenant ID, which is a GUID'))
    .min(1)
    .max(64)
    .optional()
    .describe('Microsoft Entra tenant IDs (claim tid) whose users may log in; required with a multi-tenant issuer'),
  clockSkewMs: durationMs({ min: 0, max: 600_000 })
    .optional()
    .describe('tolerated difference between the clocks of the provider and the registry; default: 60000'),
  scopes: z
    .array(z.string().regex(/^[A-Za-z0-9._:/-]{1,128}$/))
    .max(16)
    .default(['openid', 'email'])
    .describe('scopes to request from the provider'),
});

export type OidcSettings = z.output<typeof keys>;

/** Reports whether the registry authenticates to the provider, which makes it a confidential client. */
export function hasClientCredential(settings: OidcSettings): boolean {
  return (settings.clientSecretFile ?? settings.clientSecretEnv ?? settings.clientKeyFile) !== undefined;
}

export const oidcKeys = keys
  .superRefine((settings, context) => {
    const report = (key: keyof OidcSettings, message: string): void =>
      context.addIssue({ code: 'custom', path: [key], message });
    const [first, second] = (['clientSecretFile', 'clientSecretEnv', 'clientKeyFile'] as const).filter(
      (key) => settings[key] !== undefined,
    );
    if (second !== undefined) report(second, `conflicts with oidc.${first}; set only one of them`);
    if (settings.clientAuthMethod !== undefined && (first === undefined || first === 'clientKeyFile'))
      report('clientAuthMethod', 'requires oidc.clientSecretFile or oidc.clientSecretEnv');
    if (settings.clientKeyId !== undefined && settings.clientKeyFile === undefined)
      report('clientKeyId', 'requires oidc.clientKeyFile');
    if (settings.groupsFilter !== undefined && settings.groupsClaim === undefined)
      report('groupsFilter', 'requires oidc.groupsClaim');
    if (settings.issuer === GOOGLE_ISSUER && first !== undefined && settings.hostedDomains === undefined)
      report(
        'hostedDomains',
        'is required for Google; list your Workspace domains, or "*" to admit any Google account',
      );
  })
  .describe('Single sign-on for users: xylem login --oidc');
