import type { NodeId, Plan } from '../../protocol/index.ts'

export type PlacementRequest = Pick<Plan, 'placement' | 'allowDataLoss'> & {
  /** The hosts that the placement of a whole stack chose. */
  readonly assignment?: readonly NodeId[] | undefined
}

/** Returns the query parameters with which a draft or a preflight check asks for a placement. */
export const placementQuery = ({
  placement,
  assignment,
  allowDataLoss,
}: PlacementRequest): { placement: string; assignment: string | undefined; allowDataLoss: 'true' | undefined } => ({
  placement: JSON.stringify(placement),
  assignment: assignment?.join(',') || undefined,
  allowDataLoss: allowDataLoss && 'true',
})
