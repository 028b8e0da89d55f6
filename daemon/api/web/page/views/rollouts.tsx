import { useMemo } from 'preact/hooks'
import type {
  LedgerView,
  RolloutHistory,
  RolloutHost,
  RolloutList,
  RolloutStatusView,
} from '../../../../../protocol/index.ts'
import { Obstacles } from '../diagnosis.tsx'
import { type Fleet, NO_FILTER, select } from '../fleet.ts'
import { ageOf, numberOf, percent, plural, short, shortId } from '../format.ts'
import { healthsOn, isUnhealthy, type LayerHealth, type Part } from '../health.ts'
import { useAnswer, useNow } from '../live.ts'
import { Answered, Bar, isUnderWay, Legend, Phase, Progress, Section, Table } from '../parts.tsx'
import { imageLink, memberLink, rolloutLink } from '../route.ts'
import { allRollouts, fetchingOf } from '../summary.ts'
import { HandIn } from './hand-in.tsx'
import { Why } from './member.tsx'
import { MemberList } from './members.tsx'
import { RolloutHosts } from './rollout-hosts.tsx'

/** The maximum number of waiting members for which the page fetches an explanation. */
const ASKED = 3

export function Rollouts({ fleet }: { fleet: Fleet }) {
  const answer = useAnswer<RolloutList>('v1/rollouts', 2_000)
  return (
    <>
      <h1>Rollouts</h1>
      <Answered answer={answer}>
        {list =>
          list.rollouts.length === 0 ? (
            <p class="quiet">
              No group has had a rollout yet. <code>fleetctl rollout start</code> starts one.
            </p>
          ) : (
            <ul class="cards">
              {allRollouts(list).map(status => (
                <RolloutLine key={`${status.group}/${status.app}`} fleet={fleet} status={status} />
              ))}
            </ul>
          )
        }
      </Answered>
      <HandIn />
    </>
  )
}

/** A summary card for a rollout: its target and phase, a progress bar, and host counts. */
export function RolloutLine({ fleet, status }: { fleet: Fleet; status: RolloutStatusView }) {
  const { group, generation, phase, image, ok, total, reason } = status
  const unhealthy = unhealthyOf(status, [...healthsOf(fleet, status).values()])
  return (
    <li class="card">
      <div class="between">
        <a href={rolloutLink(group, status.app)}>
          <b>{group}</b> to {image?.version ?? 'an image unknown to this daemon'}
        </a>
        <span>
          <Phase phase={phase} /> <span class="quiet">generation {generation}</span>
        </span>
      </div>
      <Bar label={`Rollout of group ${group}`} parts={partsOf(status, unhealthy)} />
      <p class="quiet">
        {numberOf(ok)} of {numberOf(total)} ({percent(ok, total)})
        {unhealthy > 0 && <span class="problem"> · {numberOf(unhealthy)} unhealthy now</span>}
        {reason !== '' && ` · ${reason}`}
      </p>
      <Obstacles rollout={status} />
    </li>
  )
}

const isUndone = ({ phase }: RolloutStatusView): boolean => phase === 'reversing' || phase === 'rolled-back'

const healthsOf = (fleet: Fleet, { image, group }: RolloutStatusView): Map<string, LayerHealth> =>
  image === null ? new Map() : healthsOn(fleet, { digest: image.digest, group })

const unhealthyOf = ({ ok }: { readonly ok: number }, healths: readonly (LayerHealth | undefined)[]): number =>
  Math.min(ok, healths.filter(health => health !== undefined && isUnhealthy(health)).length)

/**
 * Returns the progress bar segments for hosts that passed their checks during the rollout. A host is shown in green
 * only if it is still healthy and the rollout has not been undone.
 */
const passedParts = (status: RolloutStatusView, ok: number, unhealthy: number): Part[] => [
  { count: ok - unhealthy, ...(isUndone(status) ? { kind: 'unsure', word: 'had it' } : { kind: 'ok', word: 'on it' }) },
  ...(unhealthy > 0 ? [{ kind: 'bad', count: unhealthy, word: 'unhealthy now' } as const] : []),
]

function partsOf(status: RolloutStatusView, unhealthy: number): Part[] {
  const { ok, failed, pending, passedOver = 0, writtenOff = 0, permits, phase } = status
  const holding = Math.min(permits.length, pending)
  return [
    ...passedParts(status, ok, unhealthy),
    { kind: 'busy', count: holding, word: 'being replaced' },
    { kind: 'bad', count: failed, word: 'failed' },
    ...(passedOver > 0 ? [{ kind: 'unsure', count: passedOver, word: 'passed over' } as const] : []),
    ...(writtenOff > 0 ? [{ kind: 'unsure', count: writtenOff, word: 'written off' } as const] : []),
    { kind: 'rest', count: pending - holding, word: isUnderWay(phase) ? 'to go' : 'not replaced' },
  ]
}

const pathOf = (group: string, app: string | undefined, part = ''): string =>
  `v1/rollouts/${encodeURIComponent(group)}${part}${app === undefined ? '' : `?${new URLSearchParams({ app })}`}`

function OtherRollouts({ status: { group, otherActive } }: { status: RolloutStatusView }) {
  if (otherActive === undefined) return null
  return (
    <p class="quiet">
      Also in progress:{' '}
      {otherActive.map((app, at) => (
        <>
          {at > 0 && ', '}
          <a href={rolloutLink(group, app)}>{app}</a>
        </>
      ))}
    </p>
  )
}

/** The live detail page of an app's rollout, or of the group's newest rollout if `app` is undefined. */
export function Rollout({ fleet, group, app }: { fleet: Fleet; group: string; app: string | undefined }) {
  const answer = useAnswer<RolloutStatusView>(pathOf(group, app), 1_000)
  const members = useMemo(() => select(fleet, { ...NO_FILTER, group }, 'condition'), [fleet, group])
  const fetching = fetchingOf(members)
  return (
    <>
      <h1>Rollout of {app === undefined ? group : `${app} in ${group}`}</h1>
      {answer.state === 'answered' && <OtherRollouts status={answer.value} />}
      <Answered answer={answer}>{status => <Status fleet={fleet} status={status} />}</Answered>
      {fetching !== undefined && (
        <Section title="Fetching">
          <p>
            {plural(fetching.count, 'member')} of the group {fetching.count === 1 ? 'fetches' : 'fetch'} from peers:{' '}
            {percent(fetching.mean, 1)} on average
          </p>
          <Progress part={fetching.mean} label="Fetched on average" />
        </Section>
      )}
      {answer.state === 'answered' && <Waiting fleet={fleet} status={answer.value} />}
      <Section title="Members of the group">
        <MemberList label={`Members of ${group}`} members={members} />
      </Section>
      <History group={group} app={app} />
      <Ledger group={group} />
    </>
  )
}

/** Polls the status of the rollout's hosts, which are listed in rollout order. */
function useRolloutHosts({ group, app, generation, phase }: RolloutStatusView): readonly RolloutHost[] {
  const path = pathOf(group, app, '/hosts')
  const answer = useAnswer<{ generation: number; hosts: RolloutHost[] }>(path, isUnderWay(phase) ? 1_000 : 3_000)
  return answer.state === 'answered' && answer.value.generation === generation ? answer.value.hosts : []
}

function Status({ fleet, status }: { fleet: Fleet; status: RolloutStatusView }) {
  const now = useNow()
  const hosts = useRolloutHosts(status)
  if (status.phase === 'idle')
    return <p class="quiet">This {status.app === undefined ? 'group' : 'app'} has had no rollout yet.</p>
  const { image, generation, phase, reason, permits } = status
  const healths = healthsOf(fleet, status)
  const parts = partsOf(status, unhealthyOf(status, [...healths.values()]))
  const passed = hosts.map(({ node, outcome }) => (outcome === 'ok' ? healths.get(node) : undefined))
  return (
    <>
      <p>
        <Phase phase={phase} />{' '}
        {image === null ? 'an image unknown to this daemon' : <a href={imageLink(image.digest)}>{image.version}</a>}{' '}
        <span class="quiet">generation {generation}</span>
      </p>
      {reason !== '' && <p class="why">{reason}</p>}
      <Obstacles rollout={status} />
      <Bar label="Progress" parts={parts} />
      <Legend parts={parts} />
      {status.waves.length > 0 && <Waves status={status} passed={passed} />}
      <RolloutHosts hosts={hosts} healths={healths} isOver={!isUnderWay(phase)} isUndone={isUndone(status)} />
      <Section title="Permits">
        {permits.length === 0 ? (
          <p class="quiet">No host holds a permit, so none is down for this rollout.</p>
        ) : (
          <Table columns={['Member', 'For', 'Held for', { name: 'Token', class: 'number' }]}>
            {permits.map(({ token, node, name, kind, since }) => (
              <tr key={token}>
                <th scope="row">
                  <a href={memberLink(node)}>{name}</a>
                </th>
                <td>{kind}</td>
                <td>{ageOf(now - since)}</td>
                <td class="number">{token}</td>
              </tr>
            ))}
          </Table>
        )}
      </Section>
    </>
  )
}

/**
 * Shows a progress bar for each wave. `passed` has one entry per host, in rollout order: the host's current health if
 * it was updated successfully, otherwise undefined. Each wave is a consecutive slice of that list.
 */
function Waves({ status, passed }: { status: RolloutStatusView; passed: readonly (LayerHealth | undefined)[] }) {
  const now = useNow()
  const { waves } = status
  const startOf = (wave: number): number => waves.slice(0, wave).reduce((sum, { nodes }) => sum + nodes, 0)
  return (
    <Section title="Waves">
      <ol class="waves">
        {waves.map(({ nodes, ok, failed, state, until }, at) => (
          <li key={at}>
            <Bar
              label={`Wave ${at + 1}`}
              parts={[
                ...passedParts(status, ok, unhealthyOf({ ok }, passed.slice(startOf(at), startOf(at + 1)))),
                { kind: 'bad', count: failed, word: 'failed' },
                { kind: 'rest', count: nodes - ok - failed, word: 'to go' },
              ]}
            />
            <span class="quiet">
              {plural(nodes, 'member')} · {state}
              {until !== null && until > now && ` for another ${ageOf(until - now)}`}
            </span>
          </li>
        ))}
      </ol>
    </Section>
  )
}

/** The next hosts in the rollout, and what each is waiting for. */
function Waiting({ fleet, status }: { fleet: Fleet; status: RolloutStatusView }) {
  const asked = useMemo(() => {
    const holders = status.permits.map(({ node }) => node as string)
    const ready = [...fleet.members.values()]
      .filter(({ group, layers }) => group === status.group && layers.some(({ state }) => WAITING.includes(state)))
      .map(({ id }) => id as string)
    return [...new Set([...holders, ...ready])].slice(0, ASKED)
  }, [fleet, status])
  if (asked.length === 0) return null
  return (
    <Section title="Waiting">
      <dl class="whys">
        {asked.map(id => [
          <dt key={id}>
            <a href={memberLink(id)}>{fleet.members.get(id)?.name ?? shortId(id)}</a>
          </dt>,
          <dd key={`${id} why`}>
            <Why group={status.group} node={id} name={fleet.members.get(id)?.name ?? id} />
          </dd>,
        ])}
      </dl>
    </Section>
  )
}
const WAITING: readonly string[] = ['fetching', 'staged', 'waiting', 'draining', 'starting', 'verifying', 'reverting']

/** Lists earlier rollouts and how they ended. */
function History({ group, app }: { group: string; app: string | undefined }) {
  const now = useNow()
  const answer = useAnswer<RolloutHistory>(pathOf(group, app, '/history'), 5_000)
  const earlier =
    answer.state === 'answered' ? answer.value.generations.slice(1).filter(({ phase }) => !isUnderWay(phase)) : []
  if (earlier.length === 0) return null
  return (
    <Section title="Earlier rollouts">
      <Table
        columns={[
          { name: 'Generation', class: 'number wide' },
          'Image',
          'Ended',
          { name: 'Ago', class: 'wide' },
          'Because',
        ]}
      >
        {earlier.map(({ generation, layer, image, phase, reason, at }) => (
          <tr key={generation}>
            <td class="number wide">{generation}</td>
            <th scope="row">
              <a href={imageLink(image.digest)}>{image.version}</a> <span class="quiet">{layer}</span>
            </th>
            <td>
              <Phase phase={phase} />
            </td>
            <td class="wide">{ageOf(now - at)}</td>
            <td class="payload">{reason}</td>
          </tr>
        ))}
      </Table>
    </Section>
  )
}

function Ledger({ group }: { group: string }) {
  const answer = useAnswer<LedgerView>(`v1/ledger/${encodeURIComponent(group)}`, 5_000)
  return (
    <Section title="Ledger">
      <Answered answer={answer}>
        {({ voters, epoch, version, denied, fenced }) => (
          <dl>
            <dt>Voters</dt>
            <dd>
              {voters.map(({ node, name }, at) => (
                <>
                  {at > 0 && ', '}
                  <a href={memberLink(node)}>{name}</a>
                </>
              ))}
            </dd>
            <dt>Epoch, version</dt>
            <dd>
              {epoch}, {version}
            </dd>
            <dt>Denied images</dt>
            <dd>
              {denied.length === 0
                ? 'none'
                : denied.map(digest => (
                    <>
                      <code key={digest}>{short(digest)}</code>{' '}
                    </>
                  ))}
            </dd>
            {fenced.length > 0 && (
              <>
                <dt>Written off</dt>
                <dd>{fenced.map(shortId).join(', ')}</dd>
              </>
            )}
          </dl>
        )}
      </Answered>
    </Section>
  )
}
