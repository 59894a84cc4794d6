/** Validates and evaluates the claim requirements of workload rules. */
import { invalidError } from '@xylem/operations/errors';
import { matchesPattern } from '@xylem/policy';
import type { WorkloadRuleRecord } from '../../store/records/workload-records.ts';

type Requirement = WorkloadRuleRecord['claims'][number];

const MAX_CLAIMS = 16;
const MAX_PATTERNS = 32;
const MAX_TEXT = 512;
/** Claims that every token of an issuer has, and that therefore do not identify a workload. */
const GENERIC_CLAIMS: ReadonlySet<string> = new Set(['iss', 'aud', 'exp', 'iat', 'nbf', 'jti']);

const EXACT = /^[^*]+$/;
/** Matches a pattern in which the owner's name and the slash after it precede any wildcard. */
const WITHIN_OWNER = /^[^*/]+\//;
/**
 * Matches one address, or the service accounts of one project. Anyone can get an address in other domains, such as
 * gmail.com, and the service agents of all projects share the domains that start with `gcp-sa-`.
 */
const GOOGLE_EMAIL = /^[^*]+$|@(?!gcp-sa-)[^*]+\.iam\.gserviceaccount\.com$/;

const GITHUB_ISSUER = /^https:\/\/token\.actions\.(?:githubusercontent|[^./]+\.ghe)\.com(?:\/|$)/;
/** The start of GitHub's immutable subject, `repo:OWNER@ID/NAME@ID`. */
const GITHUB_SUBJECT = /^(repo:[^/:@]+)(@\d+)(\/[^/:@]+)(@\d+)(?=:|$)/;

/** Issuers that sign tokens for anyone who has an account, and the claims and patterns that identify an owner there. */
const PUBLIC_ISSUERS: ReadonlyMap<string, ReadonlyMap<string, RegExp>> = new Map([
  [
    'https://token.actions.githubusercontent.com',
    new Map([
      ['repository', WITHIN_OWNER],
      ['repository_id', EXACT],
      ['repository_owner', EXACT],
      ['repository_owner_id', EXACT],
      ['workflow_ref', WITHIN_OWNER],
      ['sub', /^repo:(?:[^*/]+|[^*/:@]+@\*)\//],
    ]),
  ],
  [
    'https://gitlab.com',
    new Map([
      ['project_path', WITHIN_OWNER],
      ['project_id', EXACT],
      ['namespace_path', /^[^*/]+(?:\/|$)/],
      ['namespace_id', EXACT],
      ['sub', /^project_path:[^*/]+\//],
    ]),
  ],
  [
    'https://accounts.google.com',
    new Map([
      ['email', GOOGLE_EMAIL],
      ['sub', EXACT],
      ['hd', EXACT],
    ]),
  ],
]);

/** Throws a RegistryRequestError unless the requirements are well formed and identify a workload. */
export function checkClaimRequirements(issuer: string, claims: readonly Requirement[]): void {
  if (claims.length > MAX_CLAIMS || claims.some(({ patterns }) => patterns.length > MAX_PATTERNS))
    throw invalidError(
      `a rule can have at most ${MAX_CLAIMS} claims with ${MAX_PATTERNS} values each`,
      'split the rule',
    );
  for (const { claim, patterns } of claims) {
    if (patterns.length > 0 && [claim, ...patterns].every((text) => text !== '' && text.length <= MAX_TEXT)) continue;
    const remedy = `the name and each value must have 1 to ${MAX_TEXT} characters`;
    throw invalidError(`invalid claim ${JSON.stringify(claim.slice(0, 60))}`, remedy);
  }
  const isPinned = ({ claim, patterns }: Requirement): boolean =>
    !GENERIC_CLAIMS.has(claim.replace(/^\//, '')) && patterns.every((pattern) => /[\p{L}\p{N}]/u.test(pattern));
  if (!claims.some(isPinned)) {
    const remedy = 'add a claim that identifies the workload, such as --claim repository=acme/app or --claim sub=...';
    throw invalidError('the rule pins no claim, so it would accept every token of the issuer', remedy);
  }
  const owners = PUBLIC_ISSUERS.get(issuer);
  const pinsOwner = ({ claim, patterns }: Requirement): boolean =>
    patterns.every((pattern) => owners?.get(claim)?.test(pattern) === true);
  if (owners === undefined || claims.some(pinsOwner)) return;
  const remedy = `pin one of these claims, with no wildcard in the owner's name: ${[...owners.keys()].join(', ')}`;
  throw invalidError(
    `anyone can obtain tokens from ${issuer}, and the rule does not pin the owner of the workload`,
    remedy,
  );
}

/** Returns the claims of a token that do not meet the requirements, with their values in the token. */
export function findClaimMismatches(
  requirements: readonly Requirement[],
  payload: object,
): readonly { readonly claim: string; readonly values: readonly string[] }[] {
  return requirements.flatMap(({ claim, patterns }) => {
    const values = readClaim(payload, claim);
    const isGitHubSubject = claim === 'sub' && readClaim(payload, 'iss').some((issuer) => GITHUB_ISSUER.test(issuer));
    const matches = isGitHubSubject ? matchesGitHubSubject : matchesPattern;
    return values.some((value) => patterns.some((pattern) => matches(pattern, value))) ? [] : [{ claim, values }];
  });
}

/**
 * Matches a GitHub subject, ignoring the owner and repository IDs that the pattern omits. `@*` matches only an ID, so
 * it cannot also match the repository's name.
 */
function matchesGitHubSubject(pattern: string, subject: string): boolean {
  const wanted = pattern.replace(/^(repo:[^/:@]+)@\*(?=\/)/, '$1').replace(/^(repo:[^/:]+\/[^/:@]+)@\*(?=:)/, '$1');
  const forms = ['$1$2$3$4', '$1$2$3', '$1$3$4', '$1$3'];
  return forms.some((form) => matchesPattern(wanted, subject.replace(GITHUB_SUBJECT, form)));
}

/** Returns a claim's value as text, or each value if it is a list. A name that begins with `/` is a JSON Pointer. */
function readClaim(payload: object, claim: string): readonly string[] {
  const path = claim.startsWith('/')
    ? claim
        .slice(1)
        .split('/')
        .map((part) => part.replaceAll('~1', '/').replaceAll('~0', '~'))
    : [claim];
  let value: unknown = payload;
  for (const part of path)
    value =
      typeof value === 'object' && value !== null && Object.hasOwn(value, part) ? Reflect.get(value, part) : undefined;
  return [value]
    .flat()
    .flatMap((item) =>
      typeof item === 'string' || typeof item === 'number' || typeof item === 'boolean' ? [String(item)] : [],
    );
}
