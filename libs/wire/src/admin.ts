export * as admin from './gen/xylem/admin/v1/admin.ts';
export { AdminServiceService as AdminService } from './gen/xylem/admin/v1/admin.ts';
export { descendingKey, fetchAllPages, selectPage } from './paging.ts';
export * as workload from './gen/xylem/admin/v1/workload.ts';
export { WorkloadServiceService as WorkloadService } from './gen/xylem/admin/v1/workload.ts';
export * as user from './gen/xylem/admin/v1/user.ts';
export { UserServiceService as UserService } from './gen/xylem/admin/v1/user.ts';
export * as scim from './gen/xylem/admin/v1/scim.ts';
export { ScimServiceService as ScimService } from './gen/xylem/admin/v1/scim.ts';
