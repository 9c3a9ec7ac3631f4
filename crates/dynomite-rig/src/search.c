// A module whose only state is definitions without keys. It has the names and the habits of RediSearch. See module.rs.

#include "module.h"

enum { COMPLETE, BUILDING, STOPPED };
enum { MAX_INDEXES = 64, BEFORE_KEYS = 1, UNPREFIXED = 1 << 9 };

typedef struct {
    char name[32], type[8], schema[128];
    int state;
} Index;

static Index indexes[MAX_INDEXES];
static int index_count, pages;

static const char *text(Text *word) { return StringPtrLen(word, nullptr); }

static Index *index_named(Text *name) {
    for (int at = 0; at < index_count; at++) {
        if (!strcmp(indexes[at].name, text(name))) return &indexes[at];
    }
    return nullptr;
}

static int no_index(Context *context) { return ReplyWithError(context, "SEARCH_INDEX_NOT_FOUND Index not found"); }

static void define(const char *name, const char *type, const char *schema) {
    if (index_count == MAX_INDEXES) abort();
    Index *index = &indexes[index_count++];
    snprintf(index->name, sizeof index->name, "%s", name);
    snprintf(index->type, sizeof index->type, "%s", type);
    snprintf(index->schema, sizeof index->schema, "%s", schema);
    index->state = COMPLETE;
}

// name [ON type] ... field
COMMAND(create_if_missing, 3) {
    int has_type = count > 3 && !strcasecmp(text(words[2]), "on");
    if (!index_named(words[1])) define(text(words[1]), has_type ? text(words[3]) : "HASH", text(words[count - 1]));
    Replicate(context, "_FT._CREATEIFNX", "v", words + 1, (size_t)count - 1);
    return ReplyWithSimpleString(context, "OK");
}

COMMAND(create, 3) {
    if (index_named(words[1])) return ReplyWithError(context, "SEARCH_INDEX_EXISTS Index already exists");
    return create_if_missing_body(context, words, count);
}

// name [DD]. The only document of an index is the key of its name.
COMMAND(drop, 2) {
    Index *index = index_named(words[1]);
    if (index) *index = indexes[--index_count];
    if (count > 2 && !strcasecmp(text(words[2]), "dd")) Call(context, "DEL", "!s", words[1]);
    Replicate(context, "_FT._DROPINDEXIFX", "sc", words[1], "_FORCEKEEPDOCS");
    return ReplyWithSimpleString(context, "OK");
}

static void drop_all(__attribute__((unused)) Context *context) { index_count = 0; }

static void reply_field(Context *context, const char *name, const char *value) {
    ReplyWithSimpleString(context, name);
    ReplyWithSimpleString(context, value);
}

COMMAND(describe, 2) {
    Index *index = index_named(words[1]);
    if (!index) return no_index(context);
    ReplyWithArray(context, 10);
    reply_field(context, "index_name", index->name);
    ReplyWithSimpleString(context, "index_definition");
    ReplyWithArray(context, 2);
    reply_field(context, "key_type", index->type);
    reply_field(context, "attributes", index->schema);
    ReplyWithSimpleString(context, "indexing");
    ReplyWithLongLong(context, index->state == BUILDING);
    reply_field(context, "background indexing status", index->state == STOPPED ? "OOM failure" : "OK");
    return 0;
}

COMMAND(list, 1) {
    ReplyWithArray(context, index_count);
    for (int at = 0; at < index_count; at++) ReplyWithSimpleString(context, indexes[at].name);
    return 0;
}

// An incomplete index finds no key, and gives no sign of that.
COMMAND(count_documents, 2) {
    Index *index = index_named(words[1]);
    return index ? ReplyWithLongLong(context, index->state == COMPLETE ? DbSize(context) : 0) : no_index(context);
}

static void *waiting_query;

// name query. The query `wait` blocks its connection until INDEX.RELEASE.
COMMAND(query, 3) {
    if (waiting_query || strcmp(text(words[2]), "wait")) return count_documents_body(context, words, count);
    waiting_query = BlockClient(context, count_documents, nullptr, nullptr, 0);
    return 0;
}

COMMAND(release, 1) {
    if (waiting_query) UnblockClient(waiting_query, nullptr);
    waiting_query = nullptr;
    return ReplyWithSimpleString(context, "OK");
}

COMMAND(next_page, 1) { return ReplyWithLongLong(context, ++pages); }

// name state
COMMAND(set_state, 3) {
    Index *index = index_named(words[1]);
    if (!index) return no_index(context);
    index->state = atoi(text(words[2]));
    return ReplyWithSimpleString(context, "OK");
}

// Each text keeps its final NUL, and an empty name ends the list.
static void save_text(void *file, const char *bytes) {
    Text *copy = CreateString(nullptr, bytes, strlen(bytes) + 1);
    SaveString(file, copy);
    FreeString(nullptr, copy);
}

static void save_indexes(void *file, __attribute__((unused)) int when) {
    for (int at = 0; at < index_count; at++) {
        save_text(file, indexes[at].name);
        save_text(file, indexes[at].type);
        save_text(file, indexes[at].schema);
    }
    if (index_count) save_text(file, "");
}

static int load_indexes(void *file, __attribute__((unused)) int encoding, __attribute__((unused)) int when) {
    for (Text *name; *text(name = LoadString(file));) {
        Text *type = LoadString(file), *schema = LoadString(file);
        define(text(name), text(type), text(schema));
    }
    return 0;
}

static int get_setting(__attribute__((unused)) const char *name, int *value) { return *value; }

static int set_setting(__attribute__((unused)) const char *name, int chosen, int *value) {
    *value = chosen;
    return 0;
}

static int add_setting(Context *context, const char *name, int *value) {
    static const char *names[] = {"return", "fail", "ignore"};
    static const int values[] = {0, 1, 2};
    return RegisterEnumConfig(context, name, 0, UNPREFIXED, names, values, 3, get_setting, set_setting, nullptr, value);
}

// No command is in the category `write`.
static int add(Context *context, const char *name, Command *command, const char *flags) {
    return CreateCommand(context, name, command, flags, 0, 0, 0) ||
           SetCommandACLCategories(GetCommand(context, name), "search");
}

int RedisModule_OnLoad(Context *context) {
    static int on_oom, on_timeout;
    const Event flush = {2, 1};
    find_functions(context);
    SetModuleAttribs(context, "search", VERSION, 1);
    Methods methods = {.version = 5, .load_rest = load_indexes, .save_rest_if_any = save_indexes, .when = BEFORE_KEYS};
    return !CreateDataType(context, "ft_index0", 0, &methods) || AddACLCategory(context, "search") ||
           add_setting(context, "search-on-oom", &on_oom) || add_setting(context, "search-on-timeout", &on_timeout) ||
           LoadConfigs(context) || SubscribeToServerEvent(context, flush, drop_all) ||
           add(context, "FT.CREATE", create, "write deny-oom") ||
           add(context, "_FT._CREATEIFNX", create_if_missing, "write deny-oom") ||
           add(context, "FT.DROPINDEX", drop, "write") || add(context, "_FT._DROPINDEXIFX", drop, "write") ||
           add(context, "FT.DICTADD", next_page, "write") || add(context, "FT.INFO", describe, "readonly") ||
           add(context, "FT._LIST", list, "readonly") || add(context, "FT.SEARCH", query, "readonly") ||
           add(context, "FT.CURSOR", next_page, "readonly") || add(context, "INDEX.STATE", set_state, "readonly") ||
           add(context, "INDEX.RELEASE", release, "readonly");
}
