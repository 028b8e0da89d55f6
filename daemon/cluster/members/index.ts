// Connects the membership state machine, which decides each member's status, to the network and the disk. Every
// statement is verified here before the machine sees it. For documents, the only check here is that their signatures
// are authorized.

export { createMembers, type LocalMember, type MemberReader, type Members, RECONNECT_MS } from './members.ts'
