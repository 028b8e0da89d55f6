/**
 * The events that a run counts, each with its description. A fault that never happened was not tested.
 */
export const EVENTS = {
  crash: 'a process was killed',
  'crash-at-release': 'a process was killed just after it had proposed to give its permit back',
  restart: 'a killed process restarted',
  'restart-with-intent': 'a killed process found on its disk that it was about to do something under a permit',
  'unwritten-lost': 'a voter restarted without what it had not yet written',
  lost: 'a host was lost permanently, with its disk and its key',
  'lost-voter': 'a host that was lost was a voter',
  'lost-majority': 'so many voters were lost permanently that no majority was left',
  recovered: 'an operator recovered a ledger that had lost its majority',
  'recovered-stale': 'a ledger was recovered from a value that was not the newest which had been committed',
  pause: 'a process was paused for up to 3 s',
  'long-pause': 'a process was paused for 6 s to 20 s: longer than a re-read is good for',
  'pause-after-grant': 'a process was paused as long just after it had been granted a permit and had bound it',
  'pause-in-reread': 'a process was paused as long while the register was answering whether it still has the permit',
  partition: 'the hosts fell into two sides',
  isolated: 'one host and all others heard nothing of each other',
  mute: 'one host heard all others, and none heard it',
  deafened: 'one host heard nobody, and all others heard it',
  'clock-set': 'a wall clock was set, by up to 10 s either way',
  'voter-disk-refused': 'a voter could not write, and was silent until it was restarted',
  'intent-refused': 'an intent could not be written',
  'drain-failed': 'a drain hook failed',
  'unhealthy-after-flip': 'a layer was unhealthy with its new image',
  'message-lost': 'a message was lost',
  'message-repeated': 'a message came twice',
  'message-late': 'a message took up to 400 ms, and was overtaken',
  'message-cut': 'a message was for a host that could not be reached',
  delegated: 'a voter proposed something for another host',
  'refused-in-vain': 'a voter refused a permit by what it had seen committed a moment ago',
  'delegate-silent': 'the voter that was to propose something did not answer',
  'voters-changed': 'other voters were committed, and an epoch closed',
  'lost-voter-replaced': 'the voters that were committed no longer had one that was lost',
  'written-off': 'a host was written off',
  'written-off-paused': 'a host was written off that only was paused, and came back',
  drained: 'an operator took a host out of service',
  undrained: 'a drained host was put back into service, and gave its permit back',
  'passed-over': 'a generation was over while a host was drained',
  'went-late': 'a host went after its generation was over',
  pauses: 'an operator ordered a pause',
  resumes: 'an operator ordered a resume',
  undoes: 'an operator ordered an undo',
  promotes: 'an operator ordered a promotion',
  aborts: 'an operator ordered an abort',
  started: 'a generation began',
  'paused-itself': 'a rollout was paused that nobody had ordered',
  'reversed-itself': 'a rollout began to go back that nobody had ordered',
  done: 'a generation was done',
  'rolled-back': 'a generation was rolled back',
  aborted: 'a generation was aborted',
  flip: 'a host went down under its permit',
  forged: 'an intruder proposed a plan signed by a stranger',
  'under-threshold': 'an intruder proposed a plan signed by one operator of two',
  expired: 'an intruder proposed a plan that had expired',
  replayed: 'an intruder proposed a plan that had begun before',
  'lower-generation': 'an intruder proposed a plan of a generation that had begun before',
  'wrong-group': "an intruder proposed another group's plan",
  'over-budget': 'an intruder proposed a plan with a budget above that of the policy',
  'joined-empty': 'a host joined with empty slots',
  'joined-old': 'a host joined with an image of its own',
  left: 'a host left cleanly',
  'left-as-voter': 'a leaving voter handed on its vote',
  'left-with-permit': 'a host began to leave while a layer held a permit',
  'leave-failed': 'a leaving host stopped without a quorum, and was started again later',
  'permit-after-leave': 'an unanswered request was granted after its host had left',
  terminated: 'a host was terminated',
  'terminated-voter': 'a terminated host was a voter',
  unlisted: 'a terminated host was dropped from the member list',
  'switched-off': 'a host was switched off',
  'missed-generations': 'a host returned after two or more generations had started',
  'checks-failed': 'a serving layer began to fail its checks',
  'asked-while-failing': 'a failing layer asked for a permit',
  'layer-waited': 'a layer waited for another layer of its host',
  'plan-for-all': 'a plan started that selects every host',
  'plan-for-rack': 'a plan started that selects one rack',
  'plan-without-select': 'a plan started that binds only its roster',
  'plan-for-base': 'a plan started for the second layer',
  skipped: 'a rollout skipped a host that was gone',
  'stood-in': 'a host stood in for one that was gone',
  installed: 'an empty slot was filled',
  converged: 'a layer moved to the target outside a roster',
  'converged-back': 'a layer left an undone image outside a roster',
  'converge-failed': 'a converging layer was unhealthy and went back',
  'stayed-with-reason': 'a layer ended off the target, and said why',
} as const
export type EventKind = keyof typeof EVENTS

export type Tally = Record<EventKind, number>

export const newTally = (): Tally => Object.fromEntries(Object.keys(EVENTS).map(kind => [kind, 0])) as Tally

export function addTally(sum: Tally, more: Readonly<Tally>): void {
  for (const kind of Object.keys(more) as EventKind[]) sum[kind] += more[kind]
}

/** A table: each kind, how often in a thousand schedules, and what it is. */
export function describeTally(tally: Readonly<Tally>, schedules: number): string {
  const lines = (Object.entries(EVENTS) as [EventKind, string][]).map(([kind, what]) => {
    const often = ((tally[kind] / schedules) * 1_000).toFixed(tally[kind] * 10 < schedules ? 1 : 0)
    return `${often.padStart(12)}  ${kind.padEnd(20)} ${what}`
  })
  return `in a thousand schedules:\n${lines.join('\n')}\n`
}
