/** Obtains and checks the identity of an agent that joins with a fleet token. See docs/operate/fleet-tokens.md. */
import { existsSync, realpathSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { errorMessage } from '@xylem/base';
import { deriveHostLabel } from '@xylem/platform';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import {
  CredentialError,
  EnrolmentError,
  isFleetSecret,
  joinFleet,
  readHardwareHashes,
  renewIdentity,
} from '@xylem/api';
import {
  UNFINISHED_JOIN_FILE,
  deviceFilePath,
  hasIdentity,
  isClonedDevice,
  parseJoinToken,
  readDeviceFile,
  readIdentityMetadata,
  readSecret,
} from '@xylem/pki';
import { isMissingFile } from '@xylem/platform/read-text';
import { expandHome } from '@xylem/platform/home';
import type { EnrolmentAddress, JoinToken } from '@xylem/pki';

export interface FleetIdentityDeps {
  /** Returns the enrolment addresses. It is called only if the agent has to contact a registry. */
  readonly addresses: () => Promise<readonly EnrolmentAddress[]>;
  readonly log: Pick<Log, 'info' | 'warn'>;
  /** Returns the hashes of this machine's hardware IDs. */
  readonly readHardware?: typeof readHardwareHashes | undefined;
}

/**
 * Joins with the configured fleet token if necessary, and returns the configuration with the names that the registry
 * assigned. If the agent does not use a fleet token, its configuration is returned unchanged. Rejects with a
 * CredentialError or KeyFileError.
 */
export async function resolveFleetIdentity(config: AgentConfig, deps: FleetIdentityDeps): Promise<AgentConfig> {
  if (config.tls !== undefined) return config;
  const { dir, tokenFile } = config.identity;
  const device = readDeviceFile(dir);
  if (device === undefined) {
    const token = hasIdentity(dir) ? undefined : await readFleetToken(config);
    if (token !== undefined) return join(config, token, deps);
    // An interrupted rename may have stored the new identity without updating the configured name, so use the stored
    // names.
    const isRenaming = hasIdentity(dir) && existsSync(resolve(dir, UNFINISHED_JOIN_FILE));
    return config.leaf !== '' && config.agent !== '' && !isRenaming ? config : withStoredNames(config);
  }
  const { primary, secondary } = (deps.readHardware ?? readHardwareHashes)();
  if (isClonedDevice(device, primary, secondary)) {
    const token = await readFleetToken(config);
    if (token === undefined) throw describeClone(dir, device.identity);
    deps.log.warn(EVENT.identityCloned, { identity: device.identity });
    return join(config, token, deps).catch((error: unknown) => {
      if (!(error instanceof CredentialError)) throw error;
      throw new CredentialError(`${error.message}; ${describeClone(dir, device.identity).message}`, { cause: error });
    });
  }
  // The stored identity may still be valid, so a missing token file does not prevent the agent from starting.
  const canRejoin = device.isEphemeral && tokenFile !== undefined && existsSync(expandHome(tokenFile));
  const token = canRejoin ? await readFleetToken(config) : undefined;
  if (token !== undefined && (await isRefused(dir, await deps.addresses()))) return join(config, token, deps);
  return withStoredNames(config);
}

/** Returns undefined if there is no token file, or if it holds a single-use token. */
async function readFleetToken({ identity: { tokenFile } }: AgentConfig): Promise<JoinToken | undefined> {
  // Standard input can be read only once, so it is left for single-use tokens.
  if (tokenFile === undefined || tokenFile === '-' || isMissingFile(tokenFile)) return undefined;
  const token = parseJoinToken((await readSecret(tokenFile, 'join token')).reveal());
  return token !== undefined && isFleetSecret(token.secret.reveal()) ? token : undefined;
}

async function join(config: AgentConfig, token: JoinToken, deps: FleetIdentityDeps): Promise<AgentConfig> {
  const { domain, identity: settings } = config;
  const { log, readHardware = readHardwareHashes } = deps;
  const describe = ({ message, remedy }: EnrolmentError): string => (remedy === '' ? message : `${message}; ${remedy}`);
  // Ignore names that an earlier `xylem join` wrote to the configuration, because they may belong to the machine from
  // which this machine was cloned.
  const hasAssignedNames = config.leaf !== '' && existsSync(deviceFilePath(settings.dir));
  const { leaf, agent } = hasAssignedNames ? { leaf: '', agent: '' } : config;
  const { primary, secondary } = readHardware();
  const { facts } = await joinFleet({
    directory: settings.dir,
    addresses: await deps.addresses(),
    domain,
    token,
    name: agent || deriveHostLabel(),
    leaf: leaf || undefined,
    hardware: primary,
    secondaryHardware: secondary,
    onRetry: (error) => {
      const event = error.code === 'approval-pending' ? EVENT.identityApprovalPending : EVENT.identityJoinFailed;
      log.warn(event, { detail: describe(error) });
    },
  }).catch((error: unknown) => {
    if (!(error instanceof EnrolmentError)) throw error;
    throw new CredentialError(`identity.tokenFile: joining was refused: ${describe(error)}`, { cause: error });
  });
  log.info(EVENT.identityJoined, { identity: facts.identity, generation: facts.generation });
  try {
    if (settings.tokenFile !== undefined) rmSync(realpathSync(expandHome(settings.tokenFile)));
  } catch (error) {
    log.warn(EVENT.identityTokenKept, { detail: errorMessage(error) });
  }
  return withStoredNames(config);
}

/**
 * Reports whether the registry has removed this device or requires it to be approved. Returns false if the registry is
 * unreachable.
 */
async function isRefused(directory: string, addresses: readonly EnrolmentAddress[]): Promise<boolean> {
  try {
    await renewIdentity(directory, addresses);
    return false;
  } catch (error) {
    return error instanceof EnrolmentError && (error.final || error.code === 'approval-pending');
  }
}

function withStoredNames(config: AgentConfig): AgentConfig {
  const { dir, tokenFile } = config.identity;
  const [kind, leaf, , agent] = readIdentityMetadata(dir)?.identity.split('/') ?? [];
  if (kind === 'leaf' && leaf !== undefined && agent !== undefined) return { ...config, leaf, agent };
  const isMissing = tokenFile !== undefined && tokenFile !== '-' && isMissingFile(tokenFile);
  throw new CredentialError(
    `identity.dir: ${dir} holds no agent identity, and identity.tokenFile ${tokenFile} ${isMissing ? 'does not exist; create a fleet token' : 'does not contain a fleet token; create one'} (xylem tokens add --uses <count>), or set leaf and agent to use a single-use token`,
  );
}

function describeClone(directory: string, identity: string): CredentialError {
  return new CredentialError(
    `identity.dir: ${directory} holds ${identity}, which joined on other hardware, so this disk is probably a clone; to join as a new device, run xylem join with a fleet token or put one in identity.tokenFile; if the disk was moved and the old machine is gone, delete ${deviceFilePath(directory)}`,
  );
}
