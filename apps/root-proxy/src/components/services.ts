/** Builds the features and the other dependencies of the operation handlers, and binds the handlers to them. */
import { splitStatement } from '@xylem/discovery';
import { readUnverifiedAddresses } from '@xylem/pki/statements';
import { EVENT, observeWebCertificate } from '@xylem/service';
import type { MethodBinding } from '@xylem/grpc';
import { RegistryService } from '@xylem/wire/registry';
import { ClusterAuditSearch } from '../rpc/audit-search.ts';
import { WebAppProxy } from '../http/apps/apps.ts';
import { RequestObserver } from '../http/apps/observe/observer.ts';
import { AppTraffic } from '../rpc/app-traffic.ts';
import type { PortName } from '../listener/mtls-acceptor.ts';
import { bindMethods } from '@xylem/proxy/operations/operation';
import { OPERATIONS } from '../operation-table.ts';
import { createRenewalQuota } from '../rpc/agent-operations.ts';
import { createAgentEventQuota } from '../rpc/agent-events.ts';
import { LiveConnections } from '../rpc/live-connections.ts';
import { MachineDirectory } from '../rpc/machines.ts';
import { MembershipWatches } from '../rpc/membership-watch.ts';
import { DeploymentOverview } from '../rpc/overview.ts';
import { BrowserRpcBridge } from '../http/ui/rpc-bridge.ts';
import { PeerHttpForwarder } from '../http/ui/peer-forwarder.ts';
import { BinaryDownload, openDownloadCatalog } from '../http/ui/binary-download.ts';
import { WebSignIn } from '../auth/sign-in.ts';
import { OpenIdForwarder } from '../http/openid.ts';
import { ScimEndpoint } from '../http/scim.ts';
import { WebUiServer } from '../http/ui/web-ui.ts';
import type { ExecutableCatalog } from '@xylem/service/executables';
import type { ProxyFeature, FeatureHost } from '@xylem/proxy/feature';
import { CLIENT_TIMEOUT_MS } from '../net/client-timeout.ts';
import { startFeatures } from '../features.ts';
import { RequestLogSender } from '../tunnels/request-log.ts';
import type { BuildContext } from './context.ts';
import type { TunnelCore } from './tunnel-core.ts';
import type { RoleGuard } from '@xylem/proxy/operations/callers';
import { NO_WEB_UI } from '../site-proxy/no-web-ui.ts';
import { listPeerMethods } from '../site-proxy/peer-calls.ts';
import type { PeerMethods } from '../site-proxy/peer-calls.ts';
import { isServedHere } from '../site-proxy/served-here.ts';

export interface ProxyServices {
  readonly features: readonly ProxyFeature[];
  readonly guard: RoleGuard;
  readonly methods: Readonly<Record<PortName, readonly MethodBinding[]>>;
  readonly site: Pick<WebUiServer, 'serve' | 'upgrade' | 'close'>;
  readonly apps: WebAppProxy;
  readonly calls: BrowserRpcBridge;
  readonly peerMethods: PeerMethods;
  readonly machines: MachineDirectory;
  readonly watches: MembershipWatches;
  readonly catalog: ExecutableCatalog;
}

export function buildServices(context: BuildContext, core: TunnelCore): ProxyServices {
  const { proxy, config, telemetry, recorder } = context;
  const { domain } = config;
  const { authorizer, sessions } = core.security;
  const catalog = openDownloadCatalog(config.downloads.dir, telemetry.log);
  const findMethod = (wanted: string): MethodBinding | undefined => methods.public.find(({ path }) => path === wanted);
  const web = buildWebServices(context, core, catalog, findMethod);
  const host: FeatureHost = {
    ...context,
    ...core,
    domain,
    authorizer,
    sessions,
    signIn: web.signIn,
    isAuditRequired: config.audit.required,
    clientTimeoutMs: config.limits.clientTimeoutMs ?? CLIENT_TIMEOUT_MS,
    refused: (...why) => recorder.connectionRejected(...why),
  };
  const byName = startFeatures(host, config);
  const features: readonly ProxyFeature[] = Object.values(byName);
  const services = {
    ...core,
    ...web,
    ...buildStatusServices(context, core, features),
    ...byName,
    proxy,
    audit: context.audit,
    recorder,
    authorizer,
    sessions,
    catalog,
    renewals: createRenewalQuota(),
    agentEvents: createAgentEventQuota(),
  };
  recorder.onConnected = (leaf) => services.agentEvents.noteConnection(leaf);
  const guard: RoleGuard = { domain, roles: authorizer, denied: (denied) => recorder.requestDenied(denied) };
  const methods: ProxyServices['methods'] = {
    public: bindMethods(OPERATIONS, 'public', services, guard),
    peer: bindMethods(OPERATIONS, 'peer', services, guard),
  };
  const { apps, calls, machines, watches } = services;
  const site = core.link.isSiteProxy ? NO_WEB_UI : new WebUiServer(OPERATIONS, services);
  const peerMethods = listPeerMethods(services);
  return { features, guard, methods, site, apps, calls, peerMethods, machines, watches, catalog };
}

function buildStatusServices(context: BuildContext, core: TunnelCore, features: readonly ProxyFeature[]) {
  const { proxy, config, telemetry, storage } = context;
  const { link, everyProxy: peers, roster, dials, security } = core;
  const describeWebFiles = () => security.certificate.describeFiles();
  observeWebCertificate(telemetry.metrics, describeWebFiles);
  const retention = {
    hasAuditFile: config.audit.file !== undefined,
    hasBucket: storage !== undefined,
    recordingsMaxBytes: BigInt(config.recordings.maxBytes ?? 0),
  };
  const overview = new DeploymentOverview({
    ...context,
    ...core,
    describeWebFiles,
    retention,
    features,
    isDrill: config.drill,
  });
  return {
    overview,
    machines: new MachineDirectory({ ...core, proxy, overview, authorizer: security.authorizer }),
    watches: new MembershipWatches({ proxy, link, authorizer: security.authorizer }),
    live: new LiveConnections({ proxy, dials, peers, roster }),
    trail: new ClusterAuditSearch({ proxy, file: config.audit.file, bucket: storage?.bucket, link, peers, roster }),
  };
}

function buildWebServices(
  { proxy, config, telemetry, recorder, audit }: BuildContext,
  { link, peers, everyProxy, roster, leaves, dials, security }: TunnelCore,
  catalog: ExecutableCatalog,
  findMethod: (path: string) => MethodBinding | undefined,
) {
  const { authorizer, sessions, browsers, revoked } = security;
  const onFault = (where: string, cause: unknown): void => recorder.fault('public', { kind: 'handler', where, cause });
  const observer = new RequestObserver({
    telemetry,
    served: authorizer.served,
    shareLog: new RequestLogSender(leaves),
    isLogged: config.log.requests === true,
  });
  const apps = new WebAppProxy({
    audit,
    browsers,
    dials,
    sessions,
    authorizer,
    onFault,
    observer,
    isServedHere: link.isSiteProxy ? (target) => isServedHere(target, leaves, link) : undefined,
    listServerAddresses: () => {
      const { addressStatement = '' } = splitStatement(link.view()?.snapshot().statement ?? '');
      return [config.domain, ...readUnverifiedAddresses(addressStatement)];
    },
    pinCertificate: (pin) => link.unary(RegistryService.pinAppCertificate, pin),
    onFailure: (fields) => telemetry.log.warn(EVENT.appRequestFailed, fields),
  });
  return {
    apps,
    appTraffic: new AppTraffic(observer, { peers: everyProxy, roster }),
    browsers,
    signIn: new WebSignIn({ proxy, logIn: (...call) => link.unary(RegistryService.logIn, ...call) }),
    calls: new BrowserRpcBridge({
      domain: config.domain,
      findMethod,
      link,
      administer: (request) => link.unary(RegistryService.administer, request),
    }),
    elsewhere: new PeerHttpForwarder(peers),
    openId: new OpenIdForwarder(link),
    scim: new ScimEndpoint((...call) => link.unary(RegistryService.scim, ...call)),
    program: new BinaryDownload(catalog, (...credential) => revoked.refusalOf(...credential)),
    onFault,
  };
}
