/**
 * Faults that the checks must catch, each with its description. The simulator injects them: none is in the product.
 */
export const PLANTED = {
  'permits-expire': 'voters drop permits after a while',
  'voters-forget': 'a restarted voter has lost its state',
  'reply-before-persist': 'a voter answers before its disk has what it speaks of',
  'release-unbound': 'a release is proposed without being bound on disk',
  'release-before-undrained': 'a drained layer that does not flip gives its permit back before it is in service',
  'orders-unaddressed': 'an order does not say which generation it is for',
  'turn-by-gossip': 'a host takes its turn when it believes those before it to be done or dead, and asks no register',
  'grant-without-re-read': 'a host acts on its permit without looking whether the register still has it',
  'earlier-answers-count':
    'a host acts on what the register said when it was asked before, and not on what it was asked for now',
  'undo-outside-the-budget': 'going back needs no permit',
  'unsigned-path': 'voters take plans whose signatures nobody has checked',
  'denied-forgotten': 'an image that failed may be tried again without --force',
  'limit-ignored': 'the failure limit stops nothing',
  'expiry-ignored': 'a host takes no plan for expired',
  'recovery-of-the-known':
    'a recovered ledger begins with the permits that somebody remembers, and not with one for everybody',
  'recovery-of-the-living':
    'a ledger is recovered though its voters live, and nobody forgets them: both registers grant',
  'drained-unasked': 'a host is drained with no permit of the register',
  'undrained-early': 'a drained host gives its permit back before it is in service',
  deaf: 'hosts hear nothing of the ledger',
  'roster-only': 'a host outside the roster ignores the target',
  'selector-ignored': 'a host takes every plan to select it',
  'failing-uncounted': 'members whose checks fail do not count against the budget',
  'vote-kept': 'a voter leaves without handing on its vote',
  'permit-kept': 'a host leaves without giving up its permit',
  'leavers-awaited': 'a rollout waits for hosts that have left',
  'members-write': 'voters store what a member that is no voter sends them',
  'anybody-releases': "a voter proposes the release of another host's permit",
  'orders-unchecked': 'a voter proposes an order without checking its signature',
  'orders-reusable': 'the ledger does not record which orders have taken effect',
  'seats-unchecked': 'a member may take the roster position of a host that is alive',
  'notices-trusted': "a host caches any member's notice",
  'lone-claim-believed': 'any host that is cut off from the voters takes the word of one member for who they are',
  'hearsay-installed': 'a host installs an epoch with a value that it has only from a claim',
  'loss-unnoticed': 'a voter whose file is missing takes itself for a new one',
  'no-catch-up': 'a restored voter votes without asking the others',
  'witness-ignored': 'a restored voter votes although a neighbour has a newer value',
} as const
export type Broken = keyof typeof PLANTED
