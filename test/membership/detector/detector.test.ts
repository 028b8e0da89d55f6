import { beforeEach, describe, expect, test } from 'vitest'
import { ORIGIN } from '../../../membership/coordinates/vivaldi.ts'
import { createAwareness } from '../../../membership/detector/awareness.ts'
import { createDetector, type Detector } from '../../../membership/detector/detector.ts'
import { lan } from '../../../membership/profiles.ts'
import type { TcpProbeResult } from '../../../membership/state/suspicion-cause.ts'
import { type Millis, millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import { nodeNumber, T0 } from '../support.ts'

const SUBJECT = nodeNumber(1)
const RELAYS = [nodeNumber(2), nodeNumber(3)] as const
// The probe timeout is half the probe interval, so the direct and indirect phases of a probe take equally long.
const profile = { ...lan(), probeTimeout: 500 }

/** The fake environment that the detector reads. `said` records the detector's actions. */
const world = {
  now: T0,
  said: [] as unknown[][],
  subjects: [SUBJECT] as NodeId[],
  attachments: [] as NodeId[],
  observers: [] as NodeId[],
  relays: [...RELAYS] as NodeId[],
  linked: true,
  heardAt: 0,
  saidAt: 0,
  measurements: 0,
  members: 20,
}
let awareness = createAwareness()
let detector: Detector

beforeEach(() => {
  Object.assign(world, {
    now: T0,
    said: [],
    subjects: [SUBJECT],
    attachments: [],
    observers: [],
    relays: [...RELAYS],
    linked: true,
    heardAt: 0,
    saidAt: 0,
    measurements: 0,
    members: 20,
  })
  awareness = createAwareness()
  const say =
    (what: string) =>
    (...args: unknown[]): void =>
      void world.said.push([what, ...args])
  detector = createDetector(
    {
      profile,
      awareness,
      random: seededRandom(1),
      topology: {
        size: () => world.members,
        subjects: () => world.subjects,
        attachments: () => world.attachments,
        isMetered: () => false,
        observers: () => world.observers,
        relays: () => world.relays,
      },
      traffic: {
        linked: () => world.linked,
        sentAt: () => world.saidAt as Millis,
        heardAt: () => world.heardAt as Millis,
        directAt: () => world.heardAt as Millis,
        measurements: () => world.measurements,
        predictedRtt: () => 0,
      },
      actions: {
        sendHeartbeat: say('beat'),
        sendProbe: say('probe'),
        askRelay: say('relay'),
        tcpProbe: say('knock'),
        measured: say('measured'),
        suspect: say('unheard'),
        deadLink: say('deadLink'),
      },
    },
    millis(T0),
  )
})

const wake = (): void => detector.wake(millis(world.now))
/** Advances time, waking the detector whenever it is due. */
const pass = (milliseconds: number): void => {
  const end = world.now + milliseconds
  while (detector.nextAt() <= end) {
    world.now = Math.max(world.now, detector.nextAt())
    wake()
  }
  world.now = end
}
const of = (what: string): unknown[][] => world.said.filter(([kind]) => kind === what)
/** Runs until the first probe is sent, and returns its serial. */
const probed = (): number => {
  while (of('probe').length === 0) {
    world.now = detector.nextAt()
    wake()
  }
  return of('probe')[0]![2] as number
}

test('an ack records the RTT and improves the local health score', () => {
  awareness.refuted()
  const serial = probed()
  world.now += 7.25
  world.heardAt = world.now
  detector.ack(millis(world.now), serial, SUBJECT, ORIGIN)
  expect(of('measured')).toEqual([['measured', world.now, SUBJECT, 7.25, ORIGIN]])
  expect(awareness.score).toBe(0)
  world.said.length = 0
  pass(900)
  expect(of('relay')).toEqual([])
})

test('ignores an ack from the wrong node or with the wrong sequence number', () => {
  const serial = probed()
  detector.ack(millis(world.now), serial, RELAYS[0], ORIGIN)
  detector.ack(millis(world.now), serial + 1, SUBJECT, ORIGIN)
  expect(of('measured')).toEqual([])
  pass(1_100)
  expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
})

test('suspects a node in a large fleet only after several missed probes with no traffic in between', () => {
  world.members = 10_000
  world.relays = []
  probed()
  pass(2_100)
  world.heardAt = world.now
  pass(3_000)
  expect(of('unheard')).toEqual([])
  pass(1_500)
  expect(of('unheard')[0]).toEqual(['unheard', SUBJECT, 'silence'])
})

test('sends two indirect probes as soon as a direct probe times out', () => {
  const serial = probed()
  pass(profile.probeTimeout - 1)
  expect(of('relay')).toEqual([])
  pass(1)
  expect(
    of('relay')
      .map(([, relay]) => relay)
      .toSorted(),
  ).toEqual([...RELAYS].toSorted())
  expect(of('relay').every(([, , id, subject]) => id === serial && subject === SUBJECT)).toBe(true)
})

describe('indirect probes', () => {
  let serial: number
  beforeEach(() => {
    serial = probed()
    pass(profile.probeTimeout)
  })

  test('one indirect ack prevents a suspicion', () => {
    detector.relayed(serial, RELAYS[0], true)
    pass(600)
    expect(of('unheard')).toEqual([])
  })

  test('suspects a member if all indirect probes return a nack, without worsening the local health score', () => {
    for (const relay of RELAYS) detector.relayed(serial, relay, false)
    pass(600)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
    expect(awareness.score).toBe(0)
  })

  test('worsens the local health score if a peer asked to probe indirectly sends neither ack nor nack', () => {
    detector.relayed(serial, RELAYS[0], false)
    pass(600)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
    expect(awareness.score).toBe(1)
  })

  test('ignores unsolicited and duplicate relay replies', () => {
    detector.relayed(serial, nodeNumber(9), true)
    detector.relayed(serial, RELAYS[0], false)
    detector.relayed(serial, RELAYS[0], false)
    detector.relayed(serial, RELAYS[0], true)
    pass(600)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
    expect(awareness.score).toBe(1)
  })

  test('a late direct ack prevents a suspicion', () => {
    detector.ack(millis(world.now), serial, SUBJECT, ORIGIN)
    pass(600)
    expect(of('unheard')).toEqual([])
  })

  test('does not suspect a probed node after receiving any traffic from it', () => {
    world.heardAt = world.now
    pass(600)
    expect(of('unheard')).toEqual([])
  })

  test('does not suspect a peer if the local process was paused during the probe', () => {
    detector.forget(millis(world.now))
    pass(600)
    expect(of('unheard')).toEqual([])
  })
})

test.each([0, 1, 3, 8])('with a local health score of %i, multiplies probe timeouts by that score plus one', score => {
  for (let n = 0; n < score; n += 1) awareness.refuted()
  probed()
  const began = world.now
  pass(profile.probeTimeout * (score + 1) - 1)
  expect(of('relay')).toEqual([])
  pass(1)
  expect(of('relay')).toHaveLength(2)
  for (const [, relay, id] of of('relay')) detector.relayed(id as number, relay as NodeId, false)
  pass(2 * profile.probeTimeout * (score + 1) - (world.now - began) - 1)
  expect(of('unheard')).toEqual([])
  pass(1)
  expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
})

test('sends indirect probes immediately when there is no connection to the target node', () => {
  world.linked = false
  pass(profile.probeInterval - 1)
  expect(of('probe')).toEqual([])
  expect(of('relay')).toHaveLength(2)
})

test('a missed probe does not affect the local health score if no peer can probe indirectly', () => {
  world.relays = []
  probed()
  pass(1_000)
  expect(of('unheard')).toHaveLength(1)
  expect(awareness.score).toBe(0)
})

test("measures a live peer's RTT every other round at first, and then every tenth round", () => {
  const rounds = (measurements: number, count: number): number => {
    world.measurements = measurements
    world.said.length = 0
    for (let round = 0; round < count; round += 1) {
      world.heardAt = world.now + profile.probeInterval
      pass(profile.probeInterval)
    }
    return of('probe').length
  }
  rounds(20, 10)
  expect(rounds(20, 40)).toBe(4)
  expect(rounds(0, 40)).toBe(20)
})

describe('RTT sampling of a live peer', () => {
  /**
   * Runs the detector for `rounds` probe intervals, and returns the number of probes sent. Each probe is acknowledged
   * after `rttMs`.
   */
  const probesIn = (rounds: number, rttMs: number): number => {
    let count = 0
    for (const end = world.now + rounds * profile.probeInterval; detector.nextAt() <= end;) {
      world.now = detector.nextAt()
      world.heardAt = world.now
      world.said.length = 0
      wake()
      for (const [, , serial] of of('probe')) {
        count += 1
        detector.ack(millis(world.now + rttMs), serial as number, SUBJECT, ORIGIN)
      }
    }
    return count
  }
  beforeEach(() => {
    Object.assign(world, { measurements: 20, heardAt: world.now })
    probesIn(100, 1)
  })

  test('probes a peer only once a minute while its round-trip time matches the estimate', () => {
    expect(probesIn(600, 1)).toBe(10)
  })

  test('probes a peer more often after two round-trip times differ from the estimate', () => {
    expect(probesIn(120, 50)).toBe(2)
    expect(probesIn(100, 50)).toBe(10)
  })

  test('probes a peer within ten probe intervals of a local network change', () => {
    probesIn(25, 1)
    detector.networkChanged()
    expect(probesIn(10, 1)).toBe(1)
  })

  test('an unhealthy node probes often enough to restore its local health score in about 40 intervals', () => {
    for (let point = 0; point < 4; point++) awareness.refuted()
    probesIn(41, 1)
    expect(awareness.score).toBe(0)
  })
})

test('keeps heartbeats aligned to multiples of the probe interval, even after the process was paused', () => {
  Object.assign(world, { subjects: [], observers: [nodeNumber(5)] })
  world.now += 2.3 * profile.probeInterval
  detector.forget(millis(world.now))
  expect(detector.nextAt() % profile.probeInterval).toBe(0)
  world.now = detector.nextAt() + 40
  wake()
  expect(of('beat')).toHaveLength(1)
  expect(detector.nextAt() - world.now).toBe(profile.probeInterval - 40)
})

test('sends a heartbeat to a peer that monitors this node after a probe interval with no other traffic', () => {
  world.observers = [nodeNumber(5)]
  pass(profile.probeInterval)
  expect(of('beat')).toEqual([['beat', nodeNumber(5)]])
})

test('skips one heartbeat to a monitoring peer right after sending it other traffic', () => {
  Object.assign(world, { subjects: [], observers: [nodeNumber(5)] })
  pass(detector.nextAt() - world.now - 1)
  world.saidAt = world.now
  pass(1)
  expect(of('beat')).toEqual([])
  pass(profile.probeInterval)
  expect(of('beat')).toEqual([['beat', nodeNumber(5)]])
})

test('an intermittent node probes its peers once a minute and never suspects them', () => {
  world.subjects = []
  world.attachments = [nodeNumber(5)]
  pass(180 * profile.probeInterval)
  expect(of('probe')).toHaveLength(3)
  expect(of('relay')).toEqual([])
  expect(of('unheard')).toEqual([])
  expect(awareness.score).toBe(0)
})

describe('an intermittent node', () => {
  const PEER = nodeNumber(5)
  const passIntervals = (count: number) => pass(count * profile.probeInterval)
  beforeEach(() => {
    Object.assign(world, { subjects: [], attachments: [PEER] })
    passIntervals(2)
    world.heardAt = world.now
  })

  test('reports a link as dead only after a probe goes unanswered', () => {
    passIntervals(70)
    expect(of('deadLink')).toEqual([])
    passIntervals(5)
    expect(of('deadLink')).toEqual([['deadLink', PEER]])
  })

  test.each([
    [true, []],
    [false, [['deadLink', PEER]]],
  ])('checks the link to a peer within seconds of a network change (peer replies: %s)', (answers, dropped) => {
    detector.networkChanged()
    passIntervals(2)
    if (answers) world.heardAt = world.now
    passIntervals(4)
    expect(of('deadLink')).toEqual(dropped)
  })
})

describe('TCP probes', () => {
  /** Teaches the detector that a TCP probe of the subject normally returns `answer` while the subject is alive. */
  const usually = (answer: TcpProbeResult): void => {
    world.measurements = 20
    world.heardAt = world.now + 2 * profile.probeInterval
    pass(2 * profile.probeInterval)
    expect(of('knock')).toEqual([['knock', SUBJECT]])
    detector.tcpProbed(millis(world.now), SUBJECT, answer)
    world.said.length = 0
  }
  /** Advances time, with no traffic from the monitored member, until the detector starts a TCP probe. */
  const silent = (): void => {
    while (of('knock').length === 0) {
      world.now = detector.nextAt()
      wake()
    }
  }

  test('reports a silent node as "unreachable" if a TCP probe gets no reply', () => {
    usually('open')
    silent()
    expect(of('probe')).toHaveLength(1)
    expect(of('relay')).toEqual([])
    detector.tcpProbed(millis(world.now), SUBJECT, 'none')
    pass(2 * profile.probeTimeout)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'unreachable']])
  })

  test('waits for indirect probes before reporting a host as unreachable', () => {
    usually('open')
    silent()
    const serial = of('probe')[0]![2] as number
    detector.tcpProbed(millis(world.now), SUBJECT, 'none')
    pass(2 * profile.probeTimeout - 1)
    expect(of('unheard')).toEqual([])
    detector.relayed(serial, RELAYS[0], true)
    pass(1)
    expect(of('unheard')).toEqual([])
  })

  test('does not suspect a peer until the TCP probe ends, even if the indirect probes have timed out', () => {
    usually('open')
    world.linked = false
    silent()
    pass(profile.probeTimeout)
    expect(of('unheard')).toEqual([])
    detector.tcpProbed(millis(world.now), SUBJECT, 'none')
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'unreachable']])
  })

  test('suspects a peer with the reason "refused" if it refuses the TCP connection', () => {
    usually('open')
    silent()
    detector.tcpProbed(millis(world.now), SUBJECT, 'refused')
    pass(2 * profile.probeTimeout)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'refused']])
  })

  test('needs two failed TCP probes to report a recently reachable host as unreachable', () => {
    usually('open')
    // Remove the relays for indirect probes, so that the local health score stays unchanged.
    world.relays = []
    const knockedAgain = (answer: TcpProbeResult): void => {
      silent()
      detector.tcpProbed(millis(world.now), SUBJECT, answer)
      world.said = world.said.filter(([what]) => what !== 'knock')
      pass(2 * profile.probeTimeout)
    }
    for (const answer of ['open', 'none', 'none'] as const) knockedAgain(answer)
    expect(of('unheard').map(([, , evidence]) => evidence)).toEqual(['silence', 'silence', 'unreachable'])
  })

  test('sends one TCP probe for each direct probe that goes unanswered', () => {
    usually('open')
    silent()
    detector.tcpProbed(millis(world.now), SUBJECT, 'open')
    pass(profile.probeInterval - 1)
    expect(of('knock')).toHaveLength(1)
  })

  test('reports a suspect as silent rather than unreachable if it accepts a TCP connection', () => {
    usually('open')
    silent()
    detector.tcpProbed(millis(world.now), SUBJECT, 'open')
    pass(profile.probeInterval)
    expect(of('unheard')[0]).toEqual(['unheard', SUBJECT, 'silence'])
  })

  test.each<TcpProbeResult>(['none', 'refused'])(
    'ignores a failed TCP probe if probes of that peer normally return "%s"',
    usual => {
      usually(usual)
      silent()
      detector.tcpProbed(millis(world.now), SUBJECT, 'none')
      pass(2 * profile.probeTimeout)
      expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
    },
  )

  test("after a peer's addresses change, an unanswered TCP probe does not mark it as unreachable", () => {
    usually('open')
    detector.moved(SUBJECT)
    // The address change triggers a TCP probe, to learn whether the new addresses normally answer. Report it as
    // unanswered, but only after an ordinary probe has timed out, which shows as a `relay` request.
    while (of('relay').length === 0) pass(100)
    detector.tcpProbed(millis(world.now), SUBJECT, 'none')
    pass(profile.probeTimeout)
    expect(of('unheard')).toEqual([['unheard', SUBJECT, 'silence']])
  })
})

test('probes a peer at most once per interval if only indirect probes reach it', () => {
  const answer = (): void => {
    for (const [, relay, id] of of('relay').splice(0)) detector.relayed(id as number, relay as NodeId, true)
  }
  for (let step = 0; step < 100; step++) {
    pass(100)
    answer()
  }
  // Ten seconds allow ten probe rounds, each with two relays.
  expect(of('relay').length).toBeLessThanOrEqual(2 * 10)
  expect(of('unheard')).toEqual([])
})

test('backs off when it repeatedly suspects the same peer', () => {
  pass(60_000)
  const early = of('unheard').length
  pass(240_000)
  expect(early).toBeGreaterThan(3)
  expect(of('unheard').length - early).toBeLessThanOrEqual(6)
  // Traffic from the subject resets the backoff.
  world.heardAt = world.now
  world.said.length = 0
  pass(20_000)
  expect(of('unheard').length).toBeGreaterThan(1)
})

test('reports a connection as dead if nothing arrives on it even though the peer is reachable', () => {
  world.heardAt = T0
  pass(20_000)
  detector.tcpProbed(millis(world.now), SUBJECT, 'open')
  expect(of('deadLink')).toEqual([])
  pass(20_000)
  detector.tcpProbed(millis(world.now), SUBJECT, 'open')
  expect(of('deadLink')).toEqual([['deadLink', SUBJECT]])
  // A link that was merely idle answers its first probe and is kept.
  world.heardAt = world.now
  pass(40_000)
  world.said.length = 0
  world.heardAt = world.now
  pass(100)
  detector.tcpProbed(millis(world.now), SUBJECT, 'open')
  expect(of('deadLink')).toEqual([])
})

test.each([
  ['recovers after a stall if the node has no peer to probe', { subjects: [] }, 0],
  ['stays high while a monitored member does not answer', { subjects: [SUBJECT] }, 8],
  [
    'stays high while the host that a device is attached to does not answer',
    { subjects: [], attachments: [SUBJECT] },
    8,
  ],
])('the health score %s', (_what, peers, score) => {
  Object.assign(world, peers)
  awareness.loopDelay(2_000)
  pass(10 * profile.probeInterval)
  expect(awareness.score).toBe(score)
})
