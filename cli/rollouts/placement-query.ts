import type { NodeId, Plan } from '../../protocol/index.ts'

export type PlacementRequest = Pick<Plan, 'placement' | 'allowDataLoss'> & {
  /** The hosts that the placement of a whole stack, or the operator, chose. */
  readonly assignment?: readonly NodeId[] | undefined
  /** Moves the data even of an app that may fail over without it. */
  readonly moveData?: 'all' | undefined
}

interface PlacementQuery extends Pick<PlacementRequest, 'moveData'> {
  readonly placement: string
  readonly assignment: string | undefined
  readonly allowDataLoss: 'true' | undefined
}

/** Returns the query parameters with which a draft or a preflight check asks for a placement. */
export const placementQuery = ({
  placement,
  assignment,
  allowDataLoss,
  moveData,
}: PlacementRequest): PlacementQuery => ({
  placement: JSON.stringify(placement),
  assignment: assignment?.join(',') || undefined,
  allowDataLoss: allowDataLoss && 'true',
  moveData,
})
