// Connects the membership state machine to the network and the disk.
// Every statement is verified here before the machine sees it.
// This folder decides no member's status, and checks documents only for who may sign them.

export type { MemberLookup } from './lookup.ts'
export {
  createMembers,
  type DocumentGossip,
  type LocalMember,
  type MemberReader,
  type Members,
  RECONNECT_MS,
} from './members.ts'
