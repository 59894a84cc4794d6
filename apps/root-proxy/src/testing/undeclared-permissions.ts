/** The type check fails if one of these declarations compiles. */
import { operation, socketOperation, webOperation } from '@xylem/proxy/operations/operation';
import { AccessService } from '@xylem/wire/access';

// @ts-expect-error An operation must name its caller.
operation(AccessService.endConnection, { handle: () => ({}) });
// @ts-expect-error An operation must name its caller.
webOperation({ route: 'GET /', handle: () => undefined });
// @ts-expect-error An operation must name its caller.
socketOperation({ route: 'WEBSOCKET /', accept: () => undefined });
