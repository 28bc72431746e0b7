<!-- The objects that a plan or a revision changes, with values before and after. -->
<script setup lang="ts">
import { ref } from "vue";
import { fieldName, fieldValue, type ObjectChange } from "../core/plan";

defineProps<{ changes: ObjectChange[] }>();

const PAGE = 200;
const limit = ref(PAGE);
</script>

<template>
  <ul class="changes">
    <li v-for="(change, index) in changes.slice(0, limit)" :key="index">
      <span class="badge" :class="change.Action === 'remove' ? 'wait' : 'accent'">{{ change.Action }}</span>
      {{ change.Kind }} <b>{{ change.Name }}</b> <span class="quiet">{{ change.Note }}</span>
      <p v-for="({ Path, Old, New }, at) in change.Fields" :key="at" class="code">
        {{ fieldName(Path) }}<template v-if="Old !== undefined || New !== undefined">: <del>{{ fieldValue(Old) }}</del> → <ins>{{ fieldValue(New) }}</ins></template>
        <span v-else class="quiet"> changes</span>
      </p>
    </li>
    <li v-if="changes.length > limit"><button type="button" @click="limit += PAGE">Show more ({{ changes.length - limit }} left)</button></li>
  </ul>
</template>
