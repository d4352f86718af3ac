// Rebuilds the image that a replay line names, by playing the run up to its crash point.
#include "crashkit/mapped/mapped_subject.hpp"
#include "crashkit/mapped/model/mapped_model.hpp"

namespace cinnabar::crash {

namespace {

Result<void> put_image(const explain::Replay& token, MappedModel& model, sim::SparseBytes& bytes) {
    if (auto same = explain::check_build(token, model.build()); !same) return same;
    bytes = sim::SparseBytes(model.live().size());
    sim::Image image(bytes);
    return explain::put_replayed(token, model.shape(), model.live(), model.pending_for(image),
                                 image);
}

// `model` is left at the token's crash point, at which `show` is called if it is set.
Result<sim::SparseBytes> image_in(const Play& play, const explain::Replay& token,
                                  std::optional<MappedModel>& model,
                                  const std::function<Result<void>(uint64_t)>& show = {}) {
    sim::SparseBytes bytes;
    model.reset();
    std::optional<Result<void>> outcome;
    const auto on_crash_point = [&](const std::string&) {
        if (model->crash_points() != token.crash_point) return;
        outcome = put_image(token, *model, bytes);
        if (*outcome && show) outcome = show(model->printed());
    };
    std::optional<Error> obstacle;
    const auto played = play([&](const Event& event) {
        if (event.kind == Event::Kind::attach) {
            model.emplace(event, on_crash_point);
        } else if (event.kind == Event::Kind::error) {
            obstacle = Error{static_cast<Errc>(event.number), event.text, {}, {}};
        } else if (event.kind == Event::Kind::problem) {
            if (!obstacle) obstacle = Error{Errc::invalid_argument, event.text, {}, {}};
        } else if (model && !outcome) {
            model->apply(event);
        }
    });
    if (!played) return fail(played.error());
    if (outcome && *outcome) return bytes;
    if (obstacle || outcome) return fail(obstacle ? *obstacle : outcome->error());
    return fail(Errc::invalid_argument, "the workload ends before the crash point of '" +
                                            token.text() +
                                            "': that replay token belongs to another workload");
}

}  // namespace

Result<std::vector<explain::Replay>> tokens_of(std::string_view line) {
    const size_t then = line.find(kThen);
    const auto first = explain::read_replay(line.substr(0, then));
    if (!first) return fail(first.error());
    if (then == line.npos) return std::vector{*first};
    const auto second = explain::read_replay(line.substr(then + kThen.size()));
    if (!second) return fail(second.error());
    return std::vector{*first, *second};
}

Result<sim::SparseBytes> replay_mapped(const MappedSubject& subject, std::string_view line) {
    const auto tokens = tokens_of(line);
    if (!tokens) return fail(tokens.error());
    if (tokens->size() > 1 && !subject.record_recovery)
        return fail(Errc::invalid_argument,
                    "a crash test cannot trace the stores of its recovery, but '" +
                        std::string(line) + "' replays a crash during recovery");
    std::optional<MappedModel> model;
    auto image = image_in(subject.play, tokens->front(), model, subject.show_output);
    if (!image || tokens->size() == 1) return image;
    const auto memory = subject.workers.image(image->size());
    if (!memory) return fail(memory.error());
    (*memory)->assign(image->view());
    const auto recovery = subject.record_recovery(image->view(), model->domain());
    if (!recovery) return fail(recovery.error());
    return image_in(*recovery, tokens->back(), model);
}

}  // namespace cinnabar::crash
