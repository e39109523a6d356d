import assert from "node:assert/strict"
import { test } from "node:test"
import type { Cluster, ReplicaProblem } from "../api/cluster"
import { diagnose } from "./findings"

const HEALTHY: Cluster = {
  cluster: "",
  version: 1,
  replication_factor: 3,
  requires_auth: false,
  began_empty: true,
  original: null,
  is_copy: false,
  group_sizes: [],
  waits: [],
  work: [],
  answered_by: 1,
  cluster_version: 7,
  meta_leader: 1,
  groups: 1,
  groups_without_leader: [],
  groups_without_room: [],
  silent_nodes: [],
  unfit_leaders: [],
  moves: 0,
  wanted_replicas: 1,
  settled: true,
  nodes: [
    {
      id: 1,
      uuid: "",
      peer_address: "",
      client_address: "",
      admin_address: "",
      zone: "",
      state: "active",
      answers: true,
      replicas: 1,
      votes_in_meta_group: true,
    },
  ],
  node_health: [],
  cordoned_nodes: [],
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
    "bad: node 1 was left out of a recovery or a restore",
    "warning: node 1 went back in time",
  ])
})

test("a recovery is a finding until it has finished", () => {
  const last = { count: 1, at: 0, waiting_groups: [], lost_nodes: [], dropped_groups: [], copied_from: null }
  assert.deepEqual(findingsOf({ recovery: { ...last, is_finished: false } }), ["bad: a recovery has not finished"])
  assert.deepEqual(findingsOf({ recovery: { ...last, is_finished: true } }), [])
})

test("a differing setting is shown once", () => {
  const values = "on on nodes 1, 2; off on node 3"
  const warnings = [`the setting auth should be the same on all nodes, but is ${values}`]
  assert.deepEqual(findingsOf({ warnings, differing_settings: { auth: values } }), [
    "warning: the nodes differ in the setting auth",
  ])
})

test("a sick node is shown once, with its cause", () => {
  const detail = "its disk has not finished a sync"
  const health = { node: 1, status: "stalled", cause: "disk-stalled", detail, may_lead: false, is_ready: false }
  const sick = { node_health: [health], warnings: [`node 1 is stalled: ${detail}`] }
  assert.deepEqual(findingsOf(sick), ["warning: node 1 is stalled"])
  assert.deepEqual(findingsOf({ ...sick, unfit_leaders: [1] }), ["bad: node 1 is stalled"])
  const [finding] = diagnose({ ...HEALTHY, ...sick }, [])
  assert.equal(finding?.detail, "Its disk has not finished a sync.")
  assert.match(finding.advice, /volume/)
})

test("probation and a cordon are no warnings", () => {
  const node_health = [{ node: 1, status: "probation", cause: null, detail: null, may_lead: false, is_ready: true }]
  assert.deepEqual(findingsOf({ node_health, cordoned_nodes: [1] }), [
    "info: node 1 is on probation",
    "info: node 1 is cordoned",
  ])
})
