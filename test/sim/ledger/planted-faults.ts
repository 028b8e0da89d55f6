/**
 * Faults that are planted on purpose, to see that the checks notice. None is a setting of production code: each is done to it from outside.
 * The value says what is wrong.
 */
export const PLANTED = {
  'permits-expire': 'voters drop permits after a while',
  'voters-forget': 'a restarted voter has lost its state',
  'reply-before-persist': 'a voter answers before its disk has what it speaks of',
  'release-unbound': 'a release is proposed without being bound on disk',
  'release-before-undrained': 'who was drained and does not go down gives its permit back before it is in service',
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
  'undrained-early': 'who was drained gives its permit back before it is in service',
  deaf: 'hosts hear nothing of the ledger',
} as const
export type Broken = keyof typeof PLANTED
