// A module whose values are texts. It takes the names and the habits of real modules. See module.rs.

#include "module.h"

enum { READ = 1, WRITE = 3 };
static const char WRONG_TYPE[] = "WRONGTYPE the key has another type";
static void *type;

static Text *load(void *file, int encoding) { return encoding ? nullptr : LoadString(file); }
static void release(Text *text) { FreeString(nullptr, text); }

static void digest(void *sum, Text *text) {
    size_t length;
    const char *bytes = StringPtrLen(text, &length);
    DigestAddStringBuffer(sum, bytes, length);
    DigestEndSequence(sum);
}

static Text *value_of(Key *key) { return key && ModuleTypeGetType(key) == type ? ModuleTypeGetValue(key) : nullptr; }

static int fits(Context *context, Text *name) {
    Key *key = OpenKey(context, name, READ);
    return !key || !KeyType(key) || value_of(key);
}

static int show(Context *context, Text *name) {
    Text *text = value_of(OpenKey(context, name, READ));
    size_t length;
    const char *bytes = text ? StringPtrLen(text, &length) : nullptr;
    return bytes ? ReplyWithStringBuffer(context, bytes, length) : ReplyWithNull(context);
}

static void put(Context *context, Text *name, Text *head, Text *tail) {
    Text *text = CreateString(nullptr, "", 0), *parts[] = {head, tail};
    for (int at = 0; at < 2; at++) {
        size_t length;
        const char *bytes = parts[at] ? StringPtrLen(parts[at], &length) : nullptr;
        if (bytes) StringAppendBuffer(nullptr, text, bytes, length);
    }
    ModuleTypeSetValue(OpenKey(context, name, WRITE), type, text);
}

static int append(Context *context, Text *name, Text *tail) {
    if (!fits(context, name)) return ReplyWithError(context, WRONG_TYPE);
    put(context, name, value_of(OpenKey(context, name, READ)), tail);
    ReplicateVerbatim(context);
    return show(context, name);
}

static Text *number(Context *context, long long value) {
    char digits[24];
    return CreateString(context, digits, snprintf(digits, sizeof digits, "%lld", value));
}

// key path text [key path text ...]
COMMAND(set, 4) {
    if (count % 3 != 1) return WrongArity(context);
    for (int at = 1; at < count; at += 3) {
        if (!fits(context, words[at])) return ReplyWithError(context, WRONG_TYPE);
    }
    for (int at = 1; at < count; at += 3) put(context, words[at], nullptr, words[at + 2]);
    ReplicateVerbatim(context);
    return ReplyWithSimpleString(context, "OK");
}

COMMAND(get, 2) { return fits(context, words[1]) ? show(context, words[1]) : ReplyWithError(context, WRONG_TYPE); }

// key [key ...] path
COMMAND(get_many, 3) {
    ReplyWithArray(context, count - 2);
    for (int at = 1; at < count - 1; at++) show(context, words[at]);
    return 0;
}

// source destination
COMMAND(join, 3) { return append(context, words[2], value_of(OpenKey(context, words[1], READ))); }

static int append_time(Context *context, Text *name, Text *time) {
    int is_now = !time || !strcmp(StringPtrLen(time, nullptr), "*");
    return append(context, name, is_now ? number(context, Milliseconds()) : time);
}

// key time value
COMMAND(add, 4) { return append_time(context, words[1], words[2]); }

// key amount [TIMESTAMP time]
COMMAND(increase, 3) {
    for (int at = 1; at < count; at++) {
        if (strcasecmp(StringPtrLen(words[at], nullptr), "timestamp")) continue;
        if (at + 1 == count) abort();
        return append_time(context, words[1], words[at + 1]);
    }
    return append_time(context, words[1], nullptr);
}

// No two stores come to the same result.
COMMAND(add_chance, 2) { return append(context, words[1], number(context, getpid())); }

COMMAND(count_keys, 1) { return ReplyWithLongLong(context, DbSize(context)); }

static void *searches[1024];
static int open_searches;

// key. Like a search in a thread, it blocks only its own connection. It reads its key at the next TEXT.RELEASE.
COMMAND(search, 2) {
    if (open_searches == sizeof searches / sizeof *searches) return ReplyWithError(context, "ERR too many searches");
    searches[open_searches++] = BlockClient(context, get, nullptr, nullptr, 0);
    return 0;
}

COMMAND(end_searches, 1) {
    int ended = open_searches;
    while (open_searches) UnblockClient(searches[--open_searches], nullptr);
    return ReplyWithLongLong(context, ended);
}

static void *compute(void *end) {
    while (time(nullptr) < *(time_t *)end) continue;
    return nullptr;
}

// seconds. Like a write to a key that is being searched, it lets the main thread sleep while others compute.
COMMAND(await_threads, 2) {
    time_t end = time(nullptr) + atoi(StringPtrLen(words[1], nullptr));
    pthread_t threads[4];
    int started = 0;
    while (started < 4 && !pthread_create(&threads[started], nullptr, compute, &end)) started++;
    for (int at = 0; at < started; at++) pthread_join(threads[at], nullptr);
    return ReplyWithLongLong(context, started);
}

int RedisModule_OnLoad(Context *context) {
    find_functions(context);
    SetModuleAttribs(context, "json", VERSION, 1);
    Methods methods = {.version = 1, .load = load, .save = SaveString, .digest = digest, .free = release};
    type = CreateDataType(context, "ReJSON-RL", 0, &methods);
    // Redis 8 has this command already.
    CreateCommand(context, "VSIM", search, "readonly", 1, 1, 1);
    return !type || CreateCommand(context, "JSON.SET", set, "write deny-oom", 1, 1, 1) ||
           CreateCommand(context, "JSON.MSET", set, "write deny-oom", 1, -1, 3) ||
           CreateCommand(context, "JSON.GET", get, "readonly", 1, 1, 1) ||
           CreateCommand(context, "JSON.MGET", get_many, "readonly", 1, 1, 1) ||
           CreateCommand(context, "TEXT.JOIN", join, "write deny-oom", 1, 2, 1) ||
           CreateCommand(context, "TS.INCRBY", increase, "write deny-oom", 1, 1, 1) ||
           CreateCommand(context, "TS.ADD", add, "write deny-oom", 1, 1, 1) ||
           CreateCommand(context, "TOPK.ADD", add_chance, "write deny-oom", 1, 1, 1) ||
           CreateCommand(context, "TS.CREATERULE", join, "write", 1, 1, 1) ||
           CreateCommand(context, "FT.SUGADD", add_chance, "write", 1, 1, 1) ||
           CreateCommand(context, "BF.LOAD", add_chance, "write", 1, 1, 1) ||
           CreateCommand(context, "TEXT.AWAIT", await_threads, "readonly", 0, 0, 0) ||
           CreateCommand(context, "TEXT.RELEASE", end_searches, "readonly", 0, 0, 0) ||
           CreateCommand(context, "TS.MGET", count_keys, "readonly", 0, 0, 0);
}
