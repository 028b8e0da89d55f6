// Connects the membership state machine to the network and the disk.
// Every statement is verified here before the machine sees it.
// Member status is decided by the machine. Documents are checked here only for authorized signatures.

export type { MemberLookup } from './lookup.ts'
export {
  createMembers,
  type DocumentGossip,
  type LocalMember,
  type MemberReader,
  type Members,
  RECONNECT_MS,
} from './members.ts'
