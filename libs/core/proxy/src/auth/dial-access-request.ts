import type { Delegation, Target } from '@xylem/base';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';

/** A dial to authorise. Port 0 means that the user gave no port; it is later resolved to the node's only port. */
export interface DialAccessRequest extends Target {
  readonly user: string;
  readonly delegation?: Delegation | undefined;
  /** Whether the session is recorded, on this root proxy or on the one that forwarded the dial. */
  readonly isRecorded?: boolean | undefined;
  /** Set if the dial uses or requests a sealed lane. */
  readonly seal?: object | undefined;
  readonly userRequest?: Pick<carry.UserRequest, 'who' | 'wantsHostKey' | 'app'> | undefined;
  /** The app that a question without a `userRequest` is about. */
  readonly app?: string | undefined;
  /** The visitor's host name, if the app is a wildcard. */
  readonly appHost?: string | undefined;
  readonly resume?: object | undefined;
  /** Whether `node` names a listed node rather than a host in a network. Undefined if the agent has not reported it. */
  readonly isListedNode?: boolean | undefined;
  /** Whether `node` is a database. Undefined if the agent has not reported it. */
  readonly isDatabase?: boolean | undefined;
}

/** A target that a user has published for access without a Xylem client. */
export interface PublishedDial extends DialAccessRequest {
  /** The public port or host name. */
  readonly at: string;
  /** If set, clients must present one of these keys. */
  readonly keys?: readonly wire.PublicationKey[];
  /** Set for TLS passthrough: the node terminates TLS, not the root proxy. */
  readonly passthrough?: true;
  /** If set, clients must connect from one of these networks. */
  readonly sources?: readonly string[];
  /** When the publication ends, in Unix milliseconds. */
  readonly untilMs?: number;
}
