/** HTTP path at which a CLI of 0.8 learns whether the policy requires a sealed lane to a target. */
export const SEALING_PATH = '/v1/sealing';
