import type { Explanation, Info, MemberView, Rtt } from '../../../../../protocol/index.ts'
import { runningName } from '../../../../../protocol/rollouts/system.ts'
import { Private } from '../access.tsx'
import { CONDITION_WORDS, conditionOf, type Fleet } from '../fleet.ts'
import { addressOf, ageOf, short } from '../format.ts'
import { layerHealthOf } from '../health.ts'
import { useAnswer, useNow } from '../live.ts'
import { Answered, HealthWord, Mark, Progress, Section, Table } from '../parts.tsx'
import { appLink, imageLink, membersLink, rolloutLink } from '../route.ts'
import { Kept } from './kept.tsx'
import { Promises } from './promises.tsx'

/** Shows one member's details and its status in the current rollout. */
export function Member({ fleet, info, id }: { fleet: Fleet; info: Info | undefined; id: string }) {
  const member = fleet.members.get(id) ?? [...fleet.members.values()].find(({ name }) => name === id)
  if (member === undefined)
    return (
      <>
        <h1>Unknown member</h1>
        <p>
          No member has the name or id <code>{id}</code>. <a href={membersLink()}>All members</a>
        </p>
      </>
    )
  return <Known member={member} self={info?.id === member.id} />
}

function Known({ member, self }: { member: MemberView; self: boolean }) {
  const now = useNow()
  const condition = conditionOf(member)
  return (
    <>
      <h1>
        <Mark condition={condition} /> {member.name}
      </h1>
      <p>
        {CONDITION_WORDS[condition]}
        {self && ' · this daemon'} · {member.status} for {ageOf(now - member.since)}
        {member.reason !== '' && <span class="problem"> · {member.reason}</span>}
      </p>
      <Section title="Layers">
        {member.layers.length === 0 ? (
          <p class="quiet">It has no apps or layers to update.</p>
        ) : (
          <Table columns={['Layer', 'Runs', 'State', 'Health']}>
            {member.layers.map(({ layer, digest, version, state, progress, settingsChanged, wholeHost }, at) => (
              <tr key={layer}>
                <th scope="row">
                  <a href={appLink(member.group, layer)}>{layer}</a>
                </th>
                <td>
                  {digest === null ? (
                    runningName({ digest, version, wholeHost })
                  ) : (
                    <a href={imageLink(digest)}>{version ?? short(digest)}</a>
                  )}{' '}
                  <code class="wide">{digest === null ? '' : short(digest)}</code>
                </td>
                <td>
                  {state === 'empty' && wholeHost === true ? 'running' : state}
                  {settingsChanged === true && ', run settings changed'}
                  {state === 'fetching' && (
                    <Progress part={progress} label={`Image download progress for layer ${layer}`} />
                  )}
                </td>
                <td>
                  <HealthWord health={layerHealthOf(member, member.layers[at])} />
                </td>
              </tr>
            ))}
          </Table>
        )}
        <Why group={member.group} node={member.id} name={member.name} />
      </Section>
      <Promises node={member.id} />
      {member.layers.length > 0 && (
        <Kept key={member.layers.map(({ digest }) => digest).join()} node={member.id} name={member.name} />
      )}
      <Section title="Details">
        <dl>
          <dt>Id</dt>
          <dd>
            <code>{member.id}</code>
          </dd>
          <dt>Zone</dt>
          <dd>
            <a href={membersLink({ zone: member.zone })}>{member.zone}</a>
          </dd>
          <dt>Group</dt>
          <dd>
            <a href={membersLink({ group: member.group })}>{member.group}</a> ·{' '}
            <a href={rolloutLink(member.group)}>its rollout</a>
          </dd>
          <dt>Class</dt>
          <dd>{member.class}</dd>
          {member.drained !== null && (
            <>
              <dt>Drained</dt>
              <dd>{member.drained}</dd>
            </>
          )}
          {member.taint.length > 0 && (
            <>
              <dt>Taint</dt>
              <dd class="problem">{member.taint.join(', ')}</dd>
            </>
          )}
          <dt>Addresses</dt>
          <dd>{member.addrs.map(addressOf).join(', ')}</dd>
          <dt>Tags</dt>
          <dd>
            {Object.entries(member.tags)
              .map(([key, value]) => `${key}=${value}`)
              .join(', ') || 'none'}
          </dd>
          <dt>Round trip</dt>
          <dd>
            {self ? 'this daemon' : member.estimatedRttMs === null ? 'not known yet' : <RoundTrip id={member.id} />}
          </dd>
          <dt>fleetd</dt>
          <dd>
            {member.version} · started {member.epoch} {member.epoch === 1 ? 'time' : 'times'}
          </dd>
        </dl>
      </Section>
    </>
  )
}

/** The member's own explanation of what it is waiting for in its group's rollout. */
export function Why({ group, node, name }: { group: string; node: string; name: string }) {
  return (
    <Private what="Its explanation" command={`fleetctl rollout explain ${name}`}>
      <Explained group={group} node={node} />
    </Private>
  )
}

function Explained({ group, node }: { group: string; node: string }) {
  const answer = useAnswer<Explanation>(
    `v1/rollouts/${encodeURIComponent(group)}/explain/${encodeURIComponent(node)}`,
    3_000,
  )
  return <Answered answer={answer}>{({ reason }) => <p class="why">{reason}</p>}</Answered>
}

function RoundTrip({ id }: { id: string }) {
  const answer = useAnswer<Rtt>(`v1/rtt?from=${encodeURIComponent(id)}`, 5_000)
  if (answer.state !== 'answered') return <>not known</>
  return (
    <>
      {answer.value.rttMs.toFixed(1)} ms, {answer.value.measured ? 'measured' : 'estimated'}
    </>
  )
}
