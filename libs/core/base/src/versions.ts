import coerce from 'semver/functions/coerce.js';
import compare from 'semver/functions/compare.js';

/** Orders releases from old to new. A pre-release comes before its release, and text without a version comes first. */
export function compareVersions(a: string, b: string): number {
  const parse = (text: string): string => coerce(text, { includePrerelease: true })?.version ?? '0.0.0';
  return compare(parse(a), parse(b));
}
