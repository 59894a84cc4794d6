/** The resources that can be kept in files, in a normalized form in which equal resources are deeply equal. */
import type { EncodedSiteLabels } from '@xylem/policy/labels';
import type { WorkloadRuleRecord } from '../store/records/workload-records.ts';

export interface PolicyResource {
  readonly kind: 'Policy';
  readonly name: 'policy';
  readonly text: string;
}

export interface UserResource {
  readonly kind: 'User' | 'ServiceAccount';
  readonly name: string;
  readonly groups: readonly string[];
  readonly logins: readonly string[];
  /** In a file, undefined keeps the current address, and an empty string removes it. */
  readonly email?: string | undefined;
  /** Excludes the keys that the user added. */
  readonly sshKeys: readonly string[];
  /** Undefined if the file omits it. */
  readonly disabled: boolean | undefined;
}

/** In a file that omits them, `audience` is empty and `ttlSeconds` is 0. */
export interface WorkloadRuleResource extends Omit<WorkloadRuleRecord, 'createdAtMs'> {
  readonly kind: 'WorkloadRule';
}

/** The labels of the site `name` and of its nodes. */
export interface LabelsResource extends Omit<EncodedSiteLabels, 'leaf'> {
  readonly kind: 'Labels';
  readonly name: string;
}

/** The service at the public port or host name `name`. */
export interface PublicationResource {
  readonly kind: 'Publication';
  readonly name: string;
  readonly user: string;
  readonly to: string;
  /**
   * The names of the publication's keys, if it requires a key. Files cannot create keys, so they never restore a
   * revoked key.
   */
  readonly keys?: readonly string[] | undefined;
  /** Whether TLS terminates at the node. If a file omits this, the current setting is kept. */
  readonly passthrough?: boolean | undefined;
  /** The networks from which clients may connect. In a file, undefined keeps the limit, and an empty list removes it. */
  readonly sources?: readonly string[] | undefined;
  /** When the publication ends, in Unix milliseconds. In a file, undefined keeps the end, and Infinity removes it. */
  readonly untilMs?: number | undefined;
}

/** The OpenID client of the app `name`. Files cannot create a secret, so they never restore a replaced one. */
export interface OpenIdClientResource {
  readonly kind: 'OpenIdClient';
  readonly name: string;
  /** In a file, an address may be a path at the app's own URL. */
  readonly redirectUris: readonly string[];
  /** Whether the app signs in with PKCE alone. */
  readonly noSecret: boolean;
}

export type Resource =
  | PolicyResource
  | UserResource
  | WorkloadRuleResource
  | LabelsResource
  | PublicationResource
  | OpenIdClientResource;

/** A position in a file. Lines start at 1. */
export interface Source {
  readonly path: string;
  readonly line: number;
}

export interface Problem extends Source {
  readonly message: string;
}

/** The position of a problem that concerns no file. */
export const NO_SOURCE: Source = { path: '', line: 0 };

export function formatResource({ kind, name }: Pick<Resource, 'kind' | 'name'>): string {
  return kind === 'Policy' ? 'the policy' : `${kind} ${name}`;
}

export function isUserResource(resource: Resource | undefined): resource is UserResource {
  return resource?.kind === 'User' || resource?.kind === 'ServiceAccount';
}

/** Returns the list itself if nothing changes, because a copy of every user's groups would be large. */
export function sortUnique(values: readonly string[]): readonly string[] {
  const isSorted = values.every((value, index) => index === 0 || (values[index - 1] ?? '') < value);
  return isSorted ? values : [...new Set(values)].sort();
}
