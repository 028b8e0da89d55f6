import type { PromisesView } from '../../../../../protocol/index.ts'
import { percent } from '../format.ts'
import { useAnswer } from '../live.ts'
import { Section, Table } from '../parts.tsx'
import { memberLink } from '../route.ts'

/** Lists one member's host promises, or all unmet ones in the fleet. Renders nothing if there are none. */
export function Promises({ node }: { node?: string }) {
  const query = node === undefined ? '' : `?node=${encodeURIComponent(node)}`
  const answer = useAnswer<PromisesView>(`v1/promises${query}`, node === undefined ? 30_000 : 5_000)
  if (answer.state !== 'answered') return null
  const shown = answer.value.promises.filter(({ state }) => node !== undefined || state === 'broken')
  if (shown.length === 0) return null
  return (
    <Section title={node === undefined ? 'Broken promises' : 'Promises'}>
      <Table columns={['Promise', 'Member', 'State', 'Kept', 'Why']}>
        {shown.map(each => (
          <tr key={`${each.node} ${each.promise}`}>
            <th scope="row">{each.promise}</th>
            <td>
              <a href={memberLink(each.node)}>{each.nodeName}</a>
            </td>
            <td class={each.state === 'broken' ? 'problem' : ''}>{each.state}</td>
            <td>{each.kept !== null && percent(each.kept, 1)}</td>
            <td>{each.reason}</td>
          </tr>
        ))}
      </Table>
    </Section>
  )
}
