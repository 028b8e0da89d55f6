// Keys, the policy, invites, revocations and audit logs. This index exports the commands that sign or verify. It is
// loaded on demand, because its schemas and codecs take longer to load than most commands take to run.
export { verifyFile } from './audit/file.ts'
export { init } from './init.ts'
export { invite } from './invites/create.ts'
export { inviteRevoke } from './invites/revoke.ts'
export { keyNew, keyShow } from './keys/actions.ts'
export { proverOf } from './keys/store.ts'
export { applyPolicyFile } from './policy/apply.ts'
export { policyApprove } from './policy/approve.ts'
export { policyEdit } from './policy/edit.ts'
export { policyShow } from './policy/show.ts'
export { revoke } from './revoke.ts'
