/** The type check fails if any of these declarations compiles. */
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import * as z from 'zod';

const handle = (): object => ({});
const contract = { path: '/v1/example', body: z.object({}) };

// @ts-expect-error An operation must name its caller.
operation(AdminService.revoke, { viaRootProxy: 'never', handle });
// @ts-expect-error An operation must say what a root proxy may do.
operation(AdminService.revoke, { caller: 'admin', handle });
// @ts-expect-error An enrolment route must name its caller.
enrolmentOperation(contract, { viaRootProxy: 'never', handle });
// @ts-expect-error A route for users must say how they prove their login.
enrolmentOperation(contract, { caller: 'user', viaRootProxy: 'never', handle });
