// The secrets of this host's group. They are signed by an operator or a stack's deployer, never gossiped, and passed
// only to hosts that an operator admitted to the group.
export { invitedGroupOf } from './admission.ts'
export { isTrusted, openNewEntry, type SecretEntry } from './entry.ts'
export { withoutSecrets } from './redact.ts'
export { createSecrets, type Secrets } from './secrets.ts'
export { versionsToKeep } from './versions.ts'
