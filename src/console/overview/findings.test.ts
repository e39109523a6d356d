import assert from "node:assert/strict"
import { test } from "node:test"
import type { Cluster, ReplicaProblem } from "../api/cluster"
import { diagnose } from "./findings"

const HEALTHY: Cluster = {
  answered_by: 1,
  cluster_version: 7,
  meta_leader: 1,
  groups: 1,
  groups_without_leader: [],
  silent_nodes: [],
  unfit_leaders: [],
  moves: 0,
  wanted_replicas: 1,
  settled: true,
  nodes: [
    {
      id: 1,
      client_address: "",
      admin_address: "",
      zone: "",
      state: "active",
      answers: true,
      replicas: 1,
      votes_in_meta_group: true,
    },
  ],
  problems: [],
  warnings: [],
  tier_warnings: [],
  differing_settings: {},
  recovery: null,
  missing_nodes: 0,
  refused: [],
}

const findingsOf = (changes: Partial<Cluster>): string[] =>
  diagnose({ ...HEALTHY, ...changes }, []).map(({ tone, title }) => `${tone}: ${title}`)

function problem(kind: ReplicaProblem["kind"], group: number): ReplicaProblem {
  return { node: 1, group, kind, file: "", stream: null, cause: "", repair_error: null }
}

test("a problem of history names the replica or the whole node", () => {
  const problems = [problem("rolled-back", 0), problem("diverged", 2), problem("superseded", 0)]
  assert.deepEqual(findingsOf({ problems }), [
    "bad: the replica of group 2 on node 1 has diverged",
    "bad: node 1 was left out of a recovery",
    "warning: node 1 went back in time",
  ])
})

test("a recovery is a finding until it has finished", () => {
  assert.deepEqual(findingsOf({ recovery: { is_finished: false } }), ["bad: a recovery has not finished"])
  assert.deepEqual(findingsOf({ recovery: { is_finished: true } }), [])
})

test("a differing setting is shown once", () => {
  const values = "on on nodes 1, 2; off on node 3"
  const warnings = [`the setting auth should be the same on all nodes, but is ${values}`]
  assert.deepEqual(findingsOf({ warnings, differing_settings: { auth: values } }), [
    "warning: the nodes differ in the setting auth",
  ])
})
